package host

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// member is replica 1 of four, whose links a test plays.
type member struct {
	t        *testing.T
	cfg      *message.Config
	signers  []auth.Signer
	host     *Host
	log      memLog
	recorded []*message.Evidence
	events   []pbft.Event
	reports  []*message.Report
	told     int // epochs, of the last answer
}

func newMember(t *testing.T, known ...*message.Evidence) *member {
	return newMemberOf(t, 4, auth.Ed25519{}, known...)
}

func newMemberOf(t *testing.T, n int, verifier auth.Verifier, known ...*message.Evidence) *member {
	return newMemberAt(t, protocol.Newest, n, verifier, known...)
}

func newMemberAt(t *testing.T, version, n int, verifier auth.Verifier, known ...*message.Evidence) *member {
	m := &member{t: t, cfg: &message.Config{Cluster: wire.Digest{1}, Group: 1, Epoch: 1, Params: message.Defaults()}}
	for id := range n {
		s := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(id + 1)}, 32)))
		m.signers = append(m.signers, s)
		m.cfg.Members = append(m.cfg.Members, s.Public())
	}
	h, err := Open(Options{Config: m.cfg, Signer: m.signers[1], Verifier: verifier, Machine: counter{},
		Store: storage.NewMemRows(), Log: &m.log, Outbox: m, Sessions: DefaultSessions(),
		Protocol: version, Founding: soleGroup(m.cfg, version, auth.PublicKey{}),
		Allowed:  func(auth.PublicKey) bool { return true },
		Event:    func(e pbft.Event) { m.events = append(m.events, e) },
		Evidence: known, Record: func(e *message.Evidence, _ []wire.Digest) { m.recorded = append(m.recorded, e) },
	}, Recovery{Clean: true, Boot: 7, Next: 1, Records: func(func([]byte) error) error { return nil }})
	if err != nil {
		t.Fatal(err)
	}
	m.host = h
	h.Begin(1, 1000)
	return m
}

func (m *member) ToReplica(int, *wire.Frame) {}

func (m *member) ToClient(_ auth.PublicKey, f *wire.Frame) {
	x, err := message.Decode(m.cfg, f)
	if err != nil {
		m.t.Fatal(err)
	}
	if r, ok := x.Report(); ok {
		m.reports = append(m.reports, r)
	}
	if e, ok := x.Epochs(); ok {
		m.told = len(e.Closings)
	}
}

func (m *member) header(kind message.Kind, author int) wire.Header {
	return wire.Header{Kind: uint8(kind), Cluster: m.cfg.Cluster, Group: m.cfg.Group, Epoch: m.cfg.Epoch, Author: uint16(author)}
}

func (m *member) signed(kind message.Kind, author int, body []byte) *wire.Frame {
	return wire.EncodeSigned(m.header(kind, author), body, m.signers[author].Sign)
}

func (m *member) give(from int, f *wire.Frame) { m.host.Receive(Source{Replica: from}, f) }

// probe asks as a client does.
func (m *member) probe(wanted ...wire.Digest) *message.Report {
	m.reports = nil
	m.host.Receive(Source{Replica: pbft.FromClient}, (&message.Probe{Nonce: 3, Wanted: wanted}).Frame(m.cfg))
	if len(m.reports) != 1 {
		m.t.Fatalf("%d reports", len(m.reports))
	}
	return m.reports[0]
}

func vote(seq uint64, d wire.Digest) []byte {
	w := wire.Writer{}
	w.U64(0)
	w.U64(seq)
	w.Raw(d[:])
	return w.B
}

// forged is a frame whose signature is false.
func forged(f *wire.Frame) *wire.Frame {
	return wire.EncodeSigned(f.Header, f.Body, func([]byte) []byte { return make([]byte, 64) })
}

// TestInvalidMessagesAreFiled: who signed what is no message is accused of it,
// whoever brought it; who brought it over its own link is accused of junk.
func TestInvalidMessagesAreFiled(t *testing.T) {
	m := newMember(t)
	bad := m.signed(message.KindViewChange, 2, []byte("no view-change"))
	good := m.signed(message.KindPrepare, 2, vote(5, wire.Digest{1}))
	m.give(3, bad)          // relayed
	m.give(2, bad)          // from itself
	m.give(2, bad)          // again
	m.give(0, forged(good)) // in another's name
	m.give(3, wire.Encode(m.header(99, 3), nil))
	other := m.header(message.KindPrepare, 3)
	other.Epoch++
	m.give(3, wire.Encode(other, nil))
	m.give(3, forged(m.signed(message.KindPrepare, 1, vote(5, wire.Digest{1})))) // in this replica's name
	type of struct {
		charge  message.Charge
		culprit int
	}
	var got []of
	for _, e := range m.recorded {
		got = append(got, of{e.Charge, e.Culprit})
	}
	want := []of{{message.ChargeInvalid, 2}, {message.ChargeJunk, 3}, {message.ChargeJunk, 0}, {message.ChargeJunk, 3}}
	if len(got) != len(want) {
		t.Fatalf("I6: recorded %v, want %v", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("I6: recorded %v, want %v", got, want)
		}
	}
	id := m.recorded[0].ID()
	r := m.probe(id)
	if r.Nonce != 3 || len(r.Held) != 4 || len(r.Shown) != 1 || r.Shown[0].ID() != id {
		t.Errorf("reports %+v", r)
	}
	again := newMember(t, m.recorded...)
	again.give(2, bad)
	if r := again.probe(); len(r.Held) != 4 || len(r.Shown) != 0 || len(again.recorded) != 0 {
		t.Errorf("after a restart: held %v, shown %d, recorded anew %d", r.Held, len(r.Shown), len(again.recorded))
	}
}

// TestOnlyWhatHoldsIsFiled: a prepare that was kept unchecked accuses nobody if
// its signature is false, whatever its author says besides.
func TestOnlyWhatHoldsIsFiled(t *testing.T) {
	m := newMember(t)
	for _, id := range []int{0, 2} { // ends the status round
		w := wire.Writer{}
		w.U64(0)
		w.Bool(true)
		w.U64(0)
		w.U64(0)
		w.Raw(make([]byte, 32))
		w.U64(7)
		w.Bool(false)
		w.U64(0)
		w.U16(0)
		m.give(id, wire.Encode(m.header(message.KindStatus, id), w.B))
	}
	w := wire.Writer{}
	w.I64(1000)
	w.U16(0)
	batch := wire.Encode(m.header(message.KindBatch, wire.NoAuthor), w.B)
	m.give(0, batch)
	m.give(0, m.signed(message.KindPrePrepare, 0, vote(1, batch.Digest())))
	m.give(2, m.signed(message.KindPrepare, 2, vote(1, batch.Digest())))
	m.give(3, forged(m.signed(message.KindPrepare, 3, vote(1, batch.Digest())))) // beyond the quorum: unchecked
	m.give(3, m.signed(message.KindPrepare, 3, vote(1, wire.Digest{9})))
	last := m.events[len(m.events)-1]
	if len(m.recorded) != 0 || last.Reason != message.ReasonUnproven || last.Peer != 3 {
		t.Errorf("I6: recorded %v, last event %+v", m.recorded, last)
	}
}

func TestOrdinaryClientsSeeOnlySignedEvidence(t *testing.T) {
	const free, confined, operator, member, retired, archiver = 1, 2, 3, 4, 5, 6
	l := newLone(t)
	l.cfg.Members = []auth.PublicKey{{member}}
	l.host.exec.Control().Policy = &directory.Policy{Operators: []auth.PublicKey{{operator}},
		Clients: []directory.Client{{Key: auth.PublicKey{free}, Rights: directory.FounderRights},
			{Key: auth.PublicKey{confined}, Keyspaces: []string{"a"}}, {Key: auth.PublicKey{archiver}, Rights: directory.Backup}}}
	for key, want := range map[byte]int{free: 1, confined: 1, operator: 3, member: 3, retired: 1, archiver: 3} {
		got := visibleEvidence(l.host.exec, auth.PublicKey{key}, []*message.Evidence{{Charge: message.ChargeEquivocation}, {Charge: message.ChargeJunk}, {Charge: message.ChargeBatch}})
		if len(got) != want || got[0].Charge != message.ChargeEquivocation {
			t.Errorf("key %d sees %v", key, got)
		}
	}
}

// During a state transfer the policy is unknown, so every key counts as confined.
func TestPartialRowsShowOnlySignedEvidence(t *testing.T) {
	for version, want := range map[int]int{protocol.Oldest: 1, protocol.Newest: 0} {
		l := newLoneAt(t, version)
		l.host.state.Partial = true
		if got := visibleEvidence(l.host.exec, l.client.Public(), []*message.Evidence{{Charge: message.ChargeJunk}}); len(got) != want {
			t.Errorf("at protocol %d a client sees %d unsigned items, want %d", version, len(got), want)
		}
	}
}
