package host

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/subscription"
	"github.com/tagma-db/tagma/machine"
)

// counter is a machine whose operations append to one row.
type counter struct{}

func (counter) Execute(rows machine.Rows, call machine.Call) []byte {
	old, _ := rows.Get([]byte("row"))
	value := append(append([]byte(nil), old...), call.Op...)
	rows.Set([]byte("row"), value)
	return value
}

// memLog keeps records in memory.
type memLog struct{ records [][]byte }

func (l *memLog) Append(record []byte) uint64 {
	l.records = append(l.records, bytes.Clone(record))
	return uint64(len(l.records))
}

// lone is a group of one, with its disk and its client.
type lone struct {
	t       testing.TB
	cfg     *message.Config
	replica auth.Signer
	client  auth.Signer
	log     memLog
	rows    *storage.MemRows
	store   Store // instead of rows, if any
	host    *Host
	replies []*message.Reply
	reads   []*message.ReadAnswer
	machine machine.Machine
	limits  SessionLimits
	wall    int64
	boot    uint64
	now     message.Ticks
	journal int
	beside  func(run func())

	version  int // of the protocol
	founding *directory.Founding
	refusals []control.Reason
	proofs   []*control.Proof
	changes  changes.Source
	updates  []*subscription.Update
}

func newLone(t testing.TB) *lone { return newLoneAt(t, protocol.Newest) }

// newLoneAt founds the group with a protocol version.
func newLoneAt(t testing.TB, version int) *lone {
	key := func(b byte) auth.Signer {
		return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{b}, 32)))
	}
	l := &lone{t: t, replica: key(1), client: key(2), rows: storage.NewMemRows(), machine: counter{}, limits: DefaultSessions(), wall: 1_000_000_000}
	l.cfg = &message.Config{Cluster: wire.Digest{1}, Group: 1, Epoch: 1, Members: []auth.PublicKey{l.replica.Public()}, Params: message.Defaults()}
	l.version, l.founding = version, soleGroup(l.cfg, version, l.client.Public())
	l.open(true)
	return l
}

// soleGroup founds a cluster in which one group serves every keyspace to one client.
// Protocol 1 has no Founding.
func soleGroup(cfg *message.Config, version int, client auth.PublicKey) *directory.Founding {
	if version == protocol.Oldest {
		return nil
	}
	f := &directory.Founding{Policy: directory.FirstPolicy(version),
		Groups: []directory.FoundingGroup{{ID: cfg.Group, Ranges: directory.Ranges{{Hi: directory.Space}}}}}
	f.Policy.Put(directory.Client{Key: client, Rights: directory.AdminAt(version)})
	return f
}

func (l *lone) ToReplica(int, *wire.Frame) {}

func (l *lone) ToClient(_ auth.PublicKey, f *wire.Frame) {
	if u, err := subscription.DecodeUpdate(f); err == nil {
		l.updates = append(l.updates, u)
		return
	}
	if p, err := control.Decode(l.cfg.Cluster, f); err == nil {
		if proof, ok := p.Body.(*control.Proof); ok {
			l.proofs = append(l.proofs, proof)
		} else {
			l.refusals = append(l.refusals, p.Body.(*control.Refusal).Reason)
		}
		return
	}
	m, err := message.Decode(l.cfg, f)
	if err != nil {
		l.t.Fatal(err)
	}
	if p, ok := m.Reply(); ok {
		l.replies = append(l.replies, p)
	}
	if a, ok := m.ReadAnswer(); ok {
		l.reads = append(l.reads, a)
	}
}

// open starts the host from what the log and the rows hold.
func (l *lone) open(clean bool) {
	l.boot++
	l.now = 0
	records := l.log.records
	store := l.store
	if store == nil {
		store = l.rows
	}
	h, err := Open(Options{Config: l.cfg, Signer: l.replica, Verifier: auth.Ed25519{}, Machine: l.machine, Protocol: l.version, Founding: l.founding,
		Store: store, Log: &l.log, Outbox: l, Sessions: l.limits, Journal: l.journal, Beside: l.beside, Changes: l.changes,
		Allowed: func(k auth.PublicKey) bool { return k == l.client.Public() },
	}, Recovery{Clean: clean, Boot: l.boot, Next: uint64(len(records) + 1), Records: func(yield func([]byte) error) error {
		for _, r := range records {
			if err := yield(r); err != nil {
				return err
			}
		}
		return nil
	}})
	if err != nil {
		l.t.Fatal(err)
	}
	l.host = h
	l.round()
}

// round lets everything happen that can.
func (l *lone) round(frames ...*wire.Frame) {
	l.now++
	l.host.Begin(l.now, l.wall)
	for _, f := range frames {
		l.host.Receive(Source{Replica: pbft.FromClient, Client: l.client.Public()}, f)
	}
	l.host.End()
	for l.host.NeedsSync() {
		l.host.Synced(uint64(len(l.log.records)))
		l.host.End()
	}
	if l.host.Halted() != message.ReasonNone {
		l.t.Fatalf("halted: %v", l.host.Halted())
	}
}

// root is the state root after the last executed slot.
func (l *lone) root() wire.Digest { return l.host.state.checkpoint(false).root }

func (l *lone) request(session byte, number, acked uint64, ops ...string) *wire.Frame {
	q := message.Request{Keyspace: []byte("space"), Number: number, Acked: acked}
	binary.BigEndian.PutUint64(q.Session[:], uint64(l.wall))
	q.Session[8] = session
	return l.frame(q, ops...)
}

func (l *lone) frame(q message.Request, ops ...string) *wire.Frame {
	var raw [][]byte
	for _, op := range ops {
		raw = append(raw, []byte(op))
	}
	return message.NewRequest(l.cfg, l.client, q, raw).Frame()
}

// ask sends a request and returns the answer to it.
func (l *lone) ask(f *wire.Frame) *message.Reply {
	l.t.Helper()
	l.replies = nil
	l.round(f)
	if len(l.replies) != 1 {
		l.t.Fatalf("%d replies", len(l.replies))
	}
	return l.replies[0]
}

func (l *lone) done(f *wire.Frame, want string) {
	l.t.Helper()
	p := l.ask(f)
	results, err := message.DecodeResults(p.Result, 1)
	if err != nil || p.Status != message.Done || string(results[0]) != want {
		l.t.Fatalf("got %v %q, want %q", p.Status, results, want)
	}
}

func TestAtMostOnce(t *testing.T) {
	l := newLone(t)
	first := l.request(1, 1, 0, "a")
	l.done(first, "a")
	l.done(first, "a") // from the cache, not executed again [I3]
	l.done(l.request(1, 2, 0, "b"), "ab")
	if p := l.ask(l.request(1, 1, 0, "x")); p.Status != message.Reused {
		t.Fatalf("a reused number: %v", p.Status)
	}
	l.open(false) // killed: the rows are those in memory, the log says the same
	l.done(first, "a")
	l.done(l.request(1, 3, 2, "c"), "abc")
	if p := l.ask(first); p.Status != message.TooOld {
		t.Fatalf("an acknowledged number: %v", p.Status)
	}
}

// TestReplay loses all rows: the log alone brings them back, sessions and
// results with them [I5].
func TestReplay(t *testing.T) {
	l := newLone(t)
	first := l.request(1, 1, 0, "a")
	l.done(first, "a")
	l.done(l.request(1, 2, 0, "b"), "ab")
	root := l.root()
	l.rows = storage.NewMemRows()
	l.open(false)
	if again := l.root(); again != root {
		t.Fatalf("root %v became %v", root, again)
	}
	l.done(first, "a")
	l.done(l.request(1, 3, 0, "c"), "abc")
}

func TestWindow(t *testing.T) {
	l := newLone(t)
	l.limits.Window = 4
	l.open(false)
	if p := l.ask(l.request(1, 5, 0, "x")); p.Status != message.Refused {
		t.Fatalf("a number beyond the window of a new session: %v", p.Status)
	}
	l.done(l.request(1, 4, 0, "d"), "d") // in any order inside it
	l.done(l.request(1, 2, 0, "b"), "db")
	if p := l.ask(l.request(1, 5, 0, "x")); p.Status != message.Refused {
		t.Fatalf("a number beyond the window: %v", p.Status)
	}
	l.done(l.request(1, 5, 4, "e"), "dbe")
	if p := l.ask(l.request(1, 3, 0, "x")); p.Status != message.TooOld {
		t.Fatalf("a number that was given up: %v", p.Status)
	}
}

func TestExpiry(t *testing.T) {
	l := newLoneAt(t, protocol.V5) // later ones leave expired records to the sweep
	l.limits.Records = 2
	l.open(false)
	f := l.request(1, 1, 0, "a")
	later := l.request(1, 2, 0, "b")
	l.done(f, "a")
	l.wall += l.limits.Expiry / 2
	l.done(l.request(2, 1, 0, "b"), "ab") // time passes only in batches
	l.wall += l.limits.Expiry/2 + 2
	l.done(l.request(3, 1, 0, "c"), "abc")
	if p := l.ask(later); p.Status != message.Expired {
		t.Fatalf("a number of an expired session: %v", p.Status)
	}
	// The record of session 1 is gone by now; it cannot be opened again.
	if p := l.ask(f); p.Status != message.Expired {
		t.Fatalf("the first number of a forgotten session: %v", p.Status)
	}
	early := message.Request{Keyspace: []byte("space"), Number: 1}
	binary.BigEndian.PutUint64(early.Session[:], uint64(l.wall+l.limits.Expiry+10))
	if p := l.ask(l.frame(early, "x")); p.Status != message.Refused {
		t.Fatalf("a session from the future: %v", p.Status)
	}
}

func TestCachedResultsAreBounded(t *testing.T) {
	l := newLone(t)
	l.limits.Cached = 100
	l.open(false)
	first := l.request(1, 1, 0, string(bytes.Repeat([]byte("x"), 60)))
	if p := l.ask(first); p.Status != message.Done {
		t.Fatal(p.Status)
	}
	if p := l.ask(l.request(1, 2, 0, "y")); p.Status != message.Done {
		t.Fatal(p.Status)
	}
	if p := l.ask(first); p.Status != message.TooOld {
		t.Fatalf("the oldest result is still there: %v", p.Status)
	}
}

func TestStrangers(t *testing.T) {
	refusesStrangers(t, newLoneAt(t, protocol.Oldest), message.Denied)
	refusesStrangers(t, newLone(t), message.Refused, control.Denied) // a later policy may admit the key
}

func refusesStrangers(t *testing.T, l *lone, want message.ReplyStatus, reasons ...control.Reason) {
	stranger := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{9}, 32)))
	q := message.NewRequest(l.cfg, stranger, message.Request{Keyspace: []byte("space"), Number: 1}, [][]byte{[]byte("x")})
	l.round(q.Frame()) // over the client's link, in another's name
	if len(l.replies) != 0 {
		t.Fatal("a request in another's name was answered")
	}
	l.replies = nil
	l.host.Receive(Source{Replica: pbft.FromClient, Client: stranger.Public()}, q.Frame())
	if len(l.replies) != 1 || l.replies[0].Status != want || !slices.Equal(l.refusals, reasons) {
		t.Fatalf("a stranger got %v and %v", l.replies, l.refusals)
	}
}

// TestRefusedAfterLoss: rows older than the log says are not taken for the state.
func TestRowsLost(t *testing.T) {
	l := newLone(t)
	l.cfg.Params.Interval, l.cfg.Params.Log, l.cfg.Params.Window = 1, 2, 1
	l.open(true)
	l.done(l.request(1, 1, 0, "a"), "a")
	carry := l.host.Carry(l.rows.Applied())
	l.log.records = carry
	_, err := Open(Options{Config: l.cfg, Signer: l.replica, Verifier: auth.Ed25519{}, Machine: counter{},
		Store: storage.NewMemRows(), Log: &l.log, Outbox: l, Sessions: l.limits, Allowed: func(auth.PublicKey) bool { return true },
	}, Recovery{Boot: 9, Next: 100, Records: func(yield func([]byte) error) error {
		for _, r := range carry {
			if err := yield(r); err != nil {
				return err
			}
		}
		return nil
	}})
	if err == nil {
		t.Fatal("lost rows were not noticed")
	}
}

// rowKey is the engine's key of a machine row in the keyspace that the tests use.
func rowKey(key string) []byte { return append(exec.MachinePrefix([]byte("space")), key...) }
