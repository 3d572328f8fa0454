package host

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// squad is a group of hosts on links that lose only what is cut, with disks
// that are instant. Members come and go.
type squad struct {
	t       *testing.T
	cfg     *message.Config // of the first epoch
	client  auth.Signer
	all     []*seat
	mail    []letter
	wall    int64
	now     message.Ticks
	number  uint64
	renewal bool

	acceptRollback bool
	version        int // of the protocol, with a Founding; 0: the group has none

	lost    func(letter) bool // nil: none is
	checked sharedVerifier
}

type letter struct {
	from, to auth.PublicKey
	frame    *wire.Frame
}

// seat is one process, known by its key.
type seat struct {
	s       *squad
	signer  auth.Signer
	machine machine.Machine
	log     memLog
	rows    *storage.MemRows
	host    *Host
	boot    uint64
	conf    *placement.Configuration
	cut     bool
	journal int                        // see Options.Journal
	results map[uint64]map[string]bool // by number: results told to the client
}

func seeded(b byte) auth.Signer {
	return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{b}, 32)))
}

func newSquad(t *testing.T) *squad { return newSquadOf(t, 4) }

func newSquadOf(t *testing.T, size int) *squad { return newSquadAt(t, size, 0) }

func newSquadAt(t *testing.T, size, version int) *squad {
	s := &squad{t: t, version: version, client: seeded(100), wall: 1_000_000_000}
	s.cfg = &message.Config{Cluster: wire.Digest{1}, Group: 1, Params: message.Defaults()}
	for i := range size {
		s.cfg.Members = append(s.cfg.Members, seeded(byte(i+1)).Public())
	}
	for i := range size {
		s.add(byte(i+1)).start(true, nil)
	}
	s.run(20)
	return s
}

func (s *squad) add(key byte) *seat {
	m := &seat{s: s, machine: counter{}, signer: seeded(key), rows: storage.NewMemRows(), results: map[uint64]map[string]bool{}}
	s.all = append(s.all, m)
	return m
}

func (m *seat) open(clean bool, chain []*message.Closing) (*Host, error) {
	m.boot++
	records := m.log.records
	KeepClosings(m.s.cfg, m.rows, chain)
	var founding *directory.Founding
	if m.s.version != 0 {
		founding = soleGroup(m.s.cfg, m.s.version, m.s.client.Public())
	}
	return Open(Options{Config: m.s.cfg, Protocol: m.s.version, Founding: founding, Signer: m.signer, Verifier: &m.s.checked, Machine: m.machine, Store: m.rows, Log: &m.log,
		Outbox: m, Journal: m.journal, Sessions: DefaultSessions(), Rules: placement.Rules{Operators: []auth.PublicKey{m.s.client.Public()}, Renewal: m.s.renewal},
		Allowed: func(k auth.PublicKey) bool { return k == m.s.client.Public() }, AcceptRollback: m.s.acceptRollback,
		Epoch: func(_ *message.Config, c *placement.Configuration) { m.conf = c },
	}, Recovery{Clean: clean, Boot: m.boot, Next: uint64(len(records) + 1), Epochs: chain, Records: func(yield func([]byte) error) error {
		for _, r := range records {
			if err := yield(r); err != nil {
				return err
			}
		}
		return nil
	}})
}

func (m *seat) start(clean bool, chain []*message.Closing) {
	h, err := m.open(clean, chain)
	if err != nil {
		m.s.t.Fatal(err)
	}
	m.host = h
	m.round(nil)
}

// ToReplica implements Outbox.
func (m *seat) ToReplica(id int, f *wire.Frame) {
	m.s.mail = append(m.s.mail, letter{m.signer.Public(), m.conf.Nodes[id].Key, f})
}

// ToClient implements Outbox.
func (m *seat) ToClient(key auth.PublicKey, f *wire.Frame) {
	m.s.mail = append(m.s.mail, letter{m.signer.Public(), key, f}) // it may be a member's
	if f.Kind == control.Kind || m.host == nil {
		return // no reply, or one that a replica repeats while it opens
	}
	d, err := message.Decode(m.host.cfg, f)
	if err != nil {
		m.s.t.Fatal(err)
	}
	if p, ok := d.Reply(); ok && p.Status == message.Done {
		if m.results[p.Number] == nil {
			m.results[p.Number] = map[string]bool{}
		}
		m.results[p.Number][string(p.Digest[:])] = true
	}
}

func (m *seat) source(key auth.PublicKey) Source {
	for i, n := range m.conf.Nodes {
		if n.Key == key {
			return Source{Replica: i}
		}
	}
	return Source{Replica: pbft.FromClient, Client: key}
}

func (m *seat) round(take func()) {
	if m.host == nil {
		return
	}
	m.host.Begin(m.s.now, m.s.wall)
	if take != nil {
		take()
	}
	m.host.End()
	for m.host.NeedsSync() {
		m.host.Synced(uint64(len(m.log.records)))
		m.host.End()
	}
	if m.host.NeedsFlush() {
		flushed, err := m.rows.Flush()
		if err != nil {
			m.s.t.Fatal(err)
		}
		m.host.Flushed(flushed)
		m.round(nil)
	}
	if m.host.Err() != nil {
		m.s.t.Fatal(m.host.Err())
	}
}

func (s *squad) run(ticks int) {
	for range ticks {
		s.now++
		s.wall += 10
		for _, m := range s.all {
			m.round(nil)
		}
		for n := 0; len(s.mail) > 0 && n < 100_000; n++ {
			x := s.mail[0]
			s.mail = s.mail[1:]
			if s.lost != nil && s.lost(x) {
				continue
			}
			for _, m := range s.all {
				if m.signer.Public() == x.to && m.host != nil && !m.cut && !s.member(x.from).cut {
					m.round(func() { m.host.Receive(m.source(x.from), x.frame) })
				}
			}
		}
	}
}

func (s *squad) member(key auth.PublicKey) *seat {
	for _, m := range s.all {
		if m.signer.Public() == key {
			return m
		}
	}
	return nil
}

// ask has an operation executed and reports how many replicas say alike.
func (s *squad) ask(keyspace []byte, op []byte, by auth.Signer) int {
	s.number++
	q := message.Request{Keyspace: keyspace, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(s.wall))
	binary.BigEndian.PutUint64(q.Session[8:], s.number)
	f := message.NewRequest(s.cfg, by, q, [][]byte{op}).Frame()
	for _, m := range s.all {
		clear(m.results)
	}
	for range 40 {
		for _, m := range s.all {
			if !m.cut {
				m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: by.Public()}, f) })
			}
		}
		s.run(10)
		votes := map[string]int{}
		for _, m := range s.all {
			for digest := range m.results[1] {
				if votes[digest]++; votes[digest] > 2 {
					return votes[digest]
				}
			}
		}
	}
	return 0
}

func (s *squad) put(text string) {
	s.t.Helper()
	if s.ask([]byte("space"), []byte(text), s.client) < 3 {
		s.t.Fatalf("%q is not executed", text)
	}
}

// replace puts a new key in the place of a replica and returns its member, not
// started yet.
func (s *squad) replace(id int, key byte, by auth.Signer) *seat {
	s.t.Helper()
	old := s.all[(id+1)%4].conf
	next := old.Replace(id, placement.Node{Key: seeded(key).Public()})
	if s.ask(pbft.ClusterKeyspace, placement.Sign(s.cfg.Cluster, next, by, seeded(key)), by) < 2 {
		s.t.Fatal("the change is not executed")
	}
	s.run(50)
	return s.add(key)
}

// chain is what ended the epochs before the present, as a member tells it.
func (s *squad) chain(m *seat) (list []*message.Closing) {
	m.rows.Scan(closingKey(1, 0), closingKey(1, 1<<40), func(_, value []byte) bool {
		r := wire.NewReader(bytes.Clone(value))
		list = append(list, message.DecodeClosing(&r))
		return true
	})
	return list
}

func (s *squad) same(members ...*seat) {
	s.t.Helper()
	for _, m := range members {
		want := members[0].host.state.Record
		if m.host.state.Record != want || m.host.cfg.Epoch != members[0].host.cfg.Epoch {
			s.t.Fatalf("one is at slot %d of epoch %d, another at %d of %d", want.Seq, members[0].host.cfg.Epoch, m.host.state.Seq, m.host.cfg.Epoch)
		}
	}
}

// A replaced member halts, the newcomer fetches the state and votes: with it
// alone a quorum is complete [I11].
func TestReplaceMember(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	newcomer := s.replace(1, 11, s.client)
	old := s.all[1]
	if old.host.Halted() != message.ReasonReplaced { // once the others know
		t.Fatalf("the replaced member: %v", old.host.Halted())
	}
	old.host = nil
	old.cut = true
	newcomer.start(true, s.chain(s.all[0]))
	s.put("b")
	s.run(200)
	s.same(s.all[0], s.all[2], s.all[3], newcomer)
	s.all[3].cut = true
	s.put("c")
	if newcomer.host.self != 1 || newcomer.host.cfg.Epoch != 1 {
		t.Fatalf("the newcomer is %d in epoch %d", newcomer.host.self, newcomer.host.cfg.Epoch)
	}
	old.start(false, nil)
	old.cut = false
	s.run(50)
	if old.host.Halted() != message.ReasonReplaced || old.host.replica != nil {
		t.Fatalf("the replaced member starts again: %v", old.host.Halted())
	}
	if _, err := s.add(99).open(true, nil); !errors.Is(err, ErrNotMember) {
		t.Fatalf("a stranger starts: %v", err)
	}
}

// One member that says it knows of the change may lie, and forget: a replaced
// member stays until a second one knows [I9].
func TestReplacedMemberStaysForASecond(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.replace(1, 11, s.client)
	old := s.all[1]
	old.start(false, nil)
	s.all[2].cut, s.all[3].cut = true, true
	s.run(100)
	if why := old.host.Halted(); why != message.ReasonNone {
		t.Fatalf("I9: it left on one member's word: %v", why)
	}
	s.all[2].cut = false
	s.run(100)
	if why := old.host.Halted(); why != message.ReasonReplaced {
		t.Fatalf("two members know, and it stays: %v", why)
	}
}

// Whoever missed the change learns of it from the others, also after a restart
// that lost all rows; a second change builds on the first.
func TestEpochsAreLearnt(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	s.all[3].cut = true
	first := s.replace(0, 10, s.client)
	s.all[0].cut = true
	first.start(true, s.chain(s.all[1]))
	s.put("b")
	s.all[3].cut = false
	s.run(300)
	s.same(s.all[1], s.all[2], s.all[3], first)
	for _, m := range []*seat{s.all[1], s.all[2], s.all[3], first} { // a power cut: the log brings back what was not flushed
		m.rows = m.rows.Crash(func(int) int { return 0 })
		m.start(false, nil)
	}
	s.run(100)
	s.put("c")
	second := s.replace(2, 12, s.client)
	s.all[2].cut = true
	second.start(true, s.chain(s.all[1]))
	s.put("d")
	s.run(300)
	s.same(s.all[1], s.all[3], first, second)
	if e := second.host.cfg.Epoch; e != 2 {
		t.Fatalf("epoch %d", e)
	}
}

// Changes that the rules do not allow leave everything as it is.
func TestRefusedChanges(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	conf := s.all[0].conf
	key := func(b byte) placement.Node { return placement.Node{Key: seeded(b).Public()} }
	two := conf.Replace(0, key(10))
	two.Nodes[1] = key(11)
	later := conf.Replace(0, key(10))
	later.Epoch++
	for name, op := range map[string][]byte{
		"no operator":   placement.Sign(s.cfg.Cluster, conf.Replace(0, key(10)), seeded(2), nil),
		"two at once":   placement.Sign(s.cfg.Cluster, two, s.client, nil),
		"a later epoch": placement.Sign(s.cfg.Cluster, later, s.client, nil),
		"other cluster": placement.Sign(wire.Digest{2}, conf.Replace(0, key(10)), s.client, nil),
		"junk":          []byte("junk"),
	} {
		if s.ask(pbft.ClusterKeyspace, op, s.client) < 3 {
			t.Fatalf("%s: no answer", name)
		}
		if e := s.all[0].host.cfg.Epoch; e != 0 {
			t.Fatalf("I11: %s: epoch %d", name, e)
		}
	}
	s.put("b")
	s.renewal = true
	for _, m := range s.all {
		m.start(false, nil)
	}
	s.run(20)
	s.all[2].cut = true
	renewed := s.replace(2, 12, seeded(3)) // a member renews its own key
	renewed.start(true, s.chain(s.all[0]))
	s.put("c")
	s.run(300)
	s.same(s.all[0], s.all[1], s.all[3], renewed)
	old := s.all[0].conf.Replace(2, key(3))
	if s.ask(pbft.ClusterKeyspace, placement.Sign(s.cfg.Cluster, old, s.client, nil), s.client) < 3 || s.all[0].host.cfg.Epoch != 1 {
		t.Fatal("I11: a key that was taken out came back")
	}
}

// A member that renews its key again and again has to wait, or it would end
// epochs without end [I9].
func TestRenewalsAreFew(t *testing.T) {
	s := newSquad(t)
	s.renewal = true
	for _, m := range s.all {
		m.start(false, nil)
	}
	s.run(20)
	renew := func(from, to byte) uint64 {
		old := s.member(seeded(from).Public())
		old.cut = true
		newcomer := s.replace(2, to, seeded(from))
		if s.all[0].conf.Nodes[2].Key != newcomer.signer.Public() {
			s.all, old.cut = s.all[:len(s.all)-1], false
		} else {
			newcomer.start(true, s.chain(s.all[0]))
		}
		s.run(100)
		return s.all[0].host.cfg.Epoch
	}
	key := byte(3)
	for n := range byte(exec.MostRenewals) {
		renew(key, 20+n)
		key = 20 + n
	}
	if e := renew(key, 40); e != exec.MostRenewals {
		t.Fatalf("I9: epoch %d after %d renewals in a moment", e, exec.MostRenewals+1)
	}
	s.wall += exec.RenewEvery
	if e := renew(key, 41); e != exec.MostRenewals+1 {
		t.Fatalf("an hour later: epoch %d", e)
	}
}

// TestQuestionsEndWithTheirEpoch: what a member asked is not answered to the one that
// took its place, which would take it for a lie.
func TestQuestionsEndWithTheirEpoch(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	m, old := s.all[0], s.all[3]
	m.host.serving.tokens, m.host.serving.filled = -1<<40, 1<<40 // it answers nobody for now
	f := (&message.StateFetch{ID: 7, Seq: 1, Part: message.StateHead}).Frame(m.host.cfg, 3)
	m.round(func() { m.host.Receive(m.source(old.signer.Public()), f) })
	s.replace(3, 9, s.client)
	s.run(300)
	if m.host.cfg.Epoch == 0 || len(m.host.serving.queue) == 0 {
		t.Fatalf("epoch %d, %d questions wait", m.host.cfg.Epoch, len(m.host.serving.queue))
	}
	s.mail, m.host.serving.tokens = nil, 1
	m.round(nil)
	for _, l := range s.mail {
		if d, err := message.Decode(m.host.cfg, l.frame); err != nil || d.Kind() == message.KindStateBlob {
			t.Errorf("I6: the newcomer is told %v, %v", d, err)
		}
	}
}

// TestUnanimousInSilence: of whom nothing was heard since the last slot is asked, and
// then the group can do without one [I9].
func TestUnanimousInSilence(t *testing.T) {
	s := newSquad(t)
	s.lost = func(x letter) bool { return x.from == s.all[3].signer.Public() && x.to == s.all[0].signer.Public() }
	s.put("a")
	s.run(300)
	s.lost = nil
	for range 20 {
		if s.all[0].host.Unanimous() {
			return
		}
		s.run(50)
	}
	t.Fatal("I9: one is thought to be behind for ever")
}
