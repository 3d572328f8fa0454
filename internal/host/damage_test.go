package host

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// damagedMember is replica 1 of four. Its store is salvaged, has a wrong row 5, and is ahead of its log.
type damagedMember struct {
	*member
	sent fetchQueue
	now  message.Ticks

	refusals []control.Reason
}

func newDamagedMember(t *testing.T) *damagedMember {
	m := &damagedMember{member: newMember(t)}
	m.host.Close()
	m.cfg.Group = 0 // as in storeOfRows
	store, _ := storeOfRows(t, "true", 5)
	store.Set([]byte(rowstore.DamageKey), nil)
	store.Commit(store.Applied())
	var err error
	m.host, err = Open(Options{Config: m.cfg, Signer: m.signers[1], Verifier: auth.Ed25519{}, Machine: counter{}, Store: store, Log: &m.log, Outbox: m,
		Sessions: DefaultSessions(), Protocol: protocol.Oldest, Allowed: func(auth.PublicKey) bool { return true }},
		Recovery{Clean: true, Boot: 8, Next: 2, Records: func(yield func([]byte) error) error { return yield(flushedMark(store.Applied())) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.host.Close)
	return m
}

func (m *damagedMember) ToReplica(to int, f *wire.Frame) { m.sent.ToReplica(to, f) }

func (m *damagedMember) ToClient(client auth.PublicKey, f *wire.Frame) {
	if p, err := control.Decode(m.cfg.Cluster, f); err == nil {
		m.refusals = append(m.refusals, p.Body.(*control.Refusal).Reason)
	} else {
		m.member.ToClient(client, f)
	}
}

// run has peers answer from their stores for two minutes. The others are silent.
func (m *damagedMember) run(peers map[int]Store) {
	for end := m.now + 120*askTime; m.now < end; m.now += askTime / 4 {
		m.host.Begin(m.now+1, 1000)
		for ; len(m.sent) > 0; m.sent = m.sent[1:] {
			if q := m.sent[0]; peers[q.source] != nil {
				if answer := OpenFragments(peers[q.source], 0).Serve(m.cfg, q.source, q.frame); answer != nil {
					m.give(q.source, answer)
				}
			}
		}
		m.host.End()
	}
}

func TestItemIsLostOnlyOnceEveryPeerLacksIt(t *testing.T) {
	m := newDamagedMember(t)
	lacking, _ := storeOfRows(t, "true", 5)
	intact, _ := storeOfRows(t, "true", 6)
	m.run(map[int]Store{0: lacking, 2: lacking})
	if got := m.probe().State; !strings.HasPrefix(got, control.StoreDamaged) || strings.HasPrefix(got, control.ItemsLost) {
		t.Errorf("while a peer is silent, it reports %q", got)
	}
	m.run(map[int]Store{0: lacking, 2: lacking, 3: lacking})
	if got := m.probe().State; got != control.ItemsLost+"1 of its rows" {
		t.Errorf("after all peers have answered, it reports %q", got)
	}
	m.run(map[int]Store{0: lacking, 2: lacking, 3: intact})
	if got := m.host.Plane().Damage(); got != "" || m.host.Err() != nil {
		t.Errorf("after a peer has got the row back, it reports %q, %v", got, m.host.Err())
	}
}

func TestLostKeysAreNamedOnlyToEntitledClients(t *testing.T) {
	m := newDamagedMember(t)
	lacking, _ := storeOfRows(t, "true", 5)
	m.run(map[int]Store{0: lacking, 2: lacking, 3: lacking})
	for _, entitled := range []bool{false, true} {
		m.host.Plane().NameLossesTo(func(auth.PublicKey) bool { return entitled })
		if got := m.probe().State; strings.Contains(got, "keyspace") != entitled {
			t.Errorf("entitled: %t, and it reports %q", entitled, got)
		}
	}
}

// The log has the slots that the replica executes once its rows are complete.
func TestLogIsKeptDuringARepair(t *testing.T) {
	m := newDamagedMember(t)
	m.run(nil)
	if records := m.host.Carry(m.host.state.store.Applied()); records != nil {
		t.Errorf("it would replace its log by %d records", len(records))
	}
}

// One liar must not lure a replica into a state transfer while the others are out of reach.
func TestOnePeerCannotStallARepair(t *testing.T) {
	m := newDamagedMember(t)
	lacking, _ := storeOfRows(t, "true", 5)
	m.run(map[int]Store{0: lacking})
	if m.host.stateSync.repair.yields() {
		t.Error("the repair gives way to a transfer on the word of one peer")
	}
	m.run(map[int]Store{0: lacking, 2: lacking})
	if !m.host.stateSync.repair.yields() {
		t.Error("two peers lack the row and the third is silent, but the repair goes on waiting")
	}
}

func TestDamagedReplicaTellsClientsWhyTheyWait(t *testing.T) {
	m, client := newDamagedMember(t), seeded(100)
	space, ops := []byte("space"), [][]byte{[]byte("x")}
	for name, x := range map[string]struct {
		frame *wire.Frame
		want  []control.Reason
	}{
		"a read":                 {(&message.Read{Nonce: 1, Keyspace: space, Ops: ops}).Frame(m.cfg), []control.Reason{control.Damaged}},
		"a request":              {message.NewRequest(m.cfg, client, message.Request{Keyspace: space, Number: 1}, ops).Frame(), []control.Reason{control.Damaged}},
		"a query of the cluster": {(&message.Read{Nonce: 2, Keyspace: pbft.ClusterKeyspace, Ops: ops}).Frame(m.cfg), nil},
	} {
		m.now, m.refusals = m.now+askTime, nil
		m.host.Begin(m.now, 1000)
		m.host.Receive(Source{Replica: pbft.FromClient, Client: client.Public()}, x.frame)
		m.host.End()
		if !slices.Equal(m.refusals, x.want) || m.host.Plane().Damage() == "" || m.host.Err() != nil {
			t.Errorf("%s is refused with %v; the replica reports %q, %v", name, m.refusals, m.host.Plane().Damage(), m.host.Err())
		}
	}
}

// Peers repair their stores from what this one has saved, and a replica that is behind reaches no checkpoint.
func TestEmptiedStoreIsSavedAgainAtTheStart(t *testing.T) {
	const recStable = 8
	s := newSquad(t)
	m := s.all[3]
	s.put("a")
	log, executed := slices.Clone(m.log.records), m.host.state.Seq
	for s.put("b"); uint64(m.host.Stable()) <= executed && s.now < 10_000; {
		s.run(50)
	}
	for _, record := range m.log.records[len(log):] {
		if record[0] == recStable {
			log = append(log, record)
		}
	}
	m.log.records, m.rows = log, storage.NewMemRows()
	m.rows.Set([]byte(rowstore.DamageKey), nil)
	m.rows.Commit(0)
	h, err := m.open(false, nil)
	if err != nil {
		t.Fatal(err)
	}
	if saved := m.rows.Applied(); saved != executed || h.state.Seq != executed {
		t.Errorf("it has executed %d of %d slots again, and saved %d", h.state.Seq, executed, saved)
	}
}
