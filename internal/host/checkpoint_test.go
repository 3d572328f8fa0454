package host

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// eraser is a machine that writes, replaces and deletes rows at will.
type eraser struct{}

func (eraser) Execute(rows machine.Rows, call machine.Call) []byte {
	for i, b := range call.Op {
		key := []byte{b % 16}
		switch {
		case b >= 192:
			rows.Delete(key)
		default:
			rows.Set(key, append(key, call.Op[i:]...))
		}
	}
	return nil
}

// TestStatesAreKept: wherever the rows stand after a power loss, a start has the
// state of the stable checkpoint and of each signed after it, and serves them [D4].
func TestStatesAreKept(t *testing.T) {
	for seed := range testenv.Runs(60) {
		r := rand.New(rand.NewPCG(seed, 4))
		l := newLone(t)
		l.machine, l.journal = eraser{}, 1+r.IntN(4000)
		l.cfg.Params.Interval, l.cfg.Params.Log, l.cfg.Params.Window = 4, 8, 8
		l.open(true)
		roots := map[uint64]wire.Digest{}
		for slot := range uint64(120) {
			op := make([]byte, 1+r.IntN(4))
			for i := range op {
				op[i] = byte(r.IntN(256))
			}
			l.ask(l.request(byte(slot%3), slot/3+1, slot/3, string(op)))
			if r.IntN(3) == 0 {
				l.root()
			}
			for _, c := range l.host.state.checkpoints.points {
				roots[c.seq] = c.root
			}
			if r.IntN(6) > 0 {
				continue
			}
			if r.IntN(4) == 0 {
				if _, err := l.rows.Flush(); err != nil {
					t.Fatal(err)
				}
			}
			restore := pbft.Restore{Config: l.cfg}
			for _, record := range l.log.records {
				if _, ok := flushMark(record); !ok && restore.Record(record) != nil {
					t.Fatal("a record does not decode")
				}
			}
			l.rows = l.rows.Crash(r.IntN)
			l.open(false)
			stable, signed := restore.Kept()
			for _, seq := range signed {
				c := l.host.state.checkpoints.at(uint64(seq))
				if seq > 0 && (c == nil || c.root != roots[uint64(seq)]) {
					t.Fatalf("seed %d: the state after slot %d is lost: rows at %d, stable %d", seed, seq, l.host.state.Seq, stable)
				}
			}
			if l.host.state.Seq != slot+1 {
				t.Fatalf("seed %d: executed %d slots, after a restart %d", seed, slot+1, l.host.state.Seq)
			}
		}
	}
}

// TestLostRowsAreFetched: a replica whose rows are gone votes on what its log
// knows, and fetches the state from the others.
func TestLostRowsAreFetched(t *testing.T) {
	s := newSquad(t)
	for _, text := range []string{"a", "b", "c"} {
		s.put(text)
		s.run(300) // to a stable checkpoint
	}
	m := s.all[3]
	flushed, err := m.rows.Flush()
	if err != nil {
		t.Fatal(err)
	}
	if m.log.records = m.host.Carry(flushed); len(m.log.records) == 0 {
		t.Fatal("the log cannot be cut")
	}
	m.rows = storage.NewMemRows()
	m.start(false, nil)
	s.run(300)
	if got := m.host.Transfers().Installed; got != 1 {
		t.Fatalf("%d states were installed", got)
	}
	s.same(s.all...)
	s.all[0].cut = true // its vote is needed
	s.put("d")
}

// TestLaggardSavesItsTrees: a replica that is always a little late has its trees saved all
// the same, or its write buffers would grow for ever [I7].
func TestLaggardSavesItsTrees(t *testing.T) {
	s := &squad{t: t, client: seeded(100), wall: 1_000_000_000}
	s.cfg = &message.Config{Cluster: wire.Digest{1}, Group: 1, Params: message.Defaults()}
	s.cfg.Params.Interval, s.cfg.Params.Log, s.cfg.Params.Window = 16, 32, 8
	for i := range 4 {
		s.cfg.Members = append(s.cfg.Members, seeded(byte(i+1)).Public())
	}
	for i := range 4 {
		m := s.add(byte(i + 1))
		m.start(true, nil)
		m.host.exec.Machine = eraser{}
	}
	s.run(20)
	primary, late := s.all[0].signer.Public(), s.all[3]
	s.lost = func(x letter) bool {
		return x.from == primary && x.to == late.signer.Public() && message.Kind(x.frame.Kind) == message.KindBatch
	}
	for i := range uint64(800) { // a request a tick
		q := message.Request{Keyspace: []byte("space"), Number: i + 1, Acked: i}
		binary.BigEndian.PutUint64(q.Session[:], 1_000_000_000)
		f := message.NewRequest(s.cfg, s.client, q, [][]byte{{'x'}}).Frame()
		for _, m := range s.all {
			m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
		}
		s.run(1)
	}
	for id, m := range s.all {
		if saved := m.rows.Applied(); saved == 0 || m.host.state.Seq > saved+2*uint64(s.cfg.Params.Log) {
			t.Errorf("replica %d: executed %d, stable %d, saved %d", id, m.host.state.Seq, m.host.Stable(), saved)
		}
	}
}

// An epoch becomes durable while a transfer compares rows in the background. It begins
// only afterwards, or the result would be applied to another epoch's state [I1].
func TestEpochWaitsForWhatRunsBeside(t *testing.T) {
	h := newMember(t).host
	h.epochs.enterAt, h.barrier.synced = 1, max(h.barrier.synced, 1)
	h.stateSync.transfer = &transfer{searching: true}
	if h.enter() || h.stateSync.transfer == nil {
		t.Error("I1: the next epoch has begun")
	}
	h.Close()
}
