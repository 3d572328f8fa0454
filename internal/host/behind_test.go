package host

import (
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestLogIsCutWhileBehind: while a replica fetches a state the group has work, of which it
// logs everything. Its log must be cut meanwhile, however long that takes [I7].
func TestLogIsCutWhileBehind(t *testing.T) {
	testenv.FullTier(t)
	s := &squad{t: t, client: seeded(100), wall: 1_000_000_000}
	s.cfg = &message.Config{Cluster: wire.Digest{1}, Group: 1, Params: message.Defaults()}
	s.cfg.Params.Interval, s.cfg.Params.Log, s.cfg.Params.Window = 64, 128, 8 // the rest is as in production
	for i := range 4 {
		s.cfg.Members = append(s.cfg.Members, seeded(byte(i+1)).Public())
	}
	for i := range 4 {
		m := s.add(byte(i + 1))
		m.start(true, nil)
		m.host.exec.Machine = filler(false)
	}
	s.run(20)
	late, number, slow := s.all[3], uint64(0), false
	work := func(size int) { // one request
		number++
		op := make([]byte, size)
		binary.BigEndian.PutUint64(op, number)
		q := message.Request{Keyspace: []byte("space"), Number: number, Acked: number - 1}
		binary.BigEndian.PutUint64(q.Session[:], 1_000_000_000)
		f := message.NewRequest(s.cfg, s.client, q, [][]byte{op}).Frame()
		for _, m := range s.all {
			if m != late || !slow {
				m.round(func() { m.host.Receive(Source{Replica: pbft.FromClient, Client: s.client.Public()}, f) })
			}
		}
		s.run(2)
	}
	for range 22 {
		work(1 << 20) // less than a checkpoint's worth
	}
	slow = true // its link: votes come through, bodies do not
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		return x.to == late.signer.Public() && (kind == message.KindStateBlob || // the state is large: its last part is long in coming
			slow && (kind == message.KindBatch || kind == message.KindRequest))
	}
	for range 60 {
		work(1 << 20)
	}
	slow = false
	s.run(50)
	for i := range 4 {
		for range 20 {
			work(1 << 20)
		}
		cut, size := late.shorten(t)
		ok, _ := s.all[0].shorten(t)
		if late.host.stateSync.transfer == nil || !ok {
			t.Fatalf("round %d: it fetches nothing, or replica 0 cannot cut its log", i)
		}
		if i == 3 && !cut {
			t.Errorf("I7: the log of a replica that fetches a state grows as long as that takes: %d MiB", size>>20)
		}
	}
}

// shorten cuts the log, as the driver does, if that can be done now, and returns its size before.
func (m *seat) shorten(t *testing.T) (cut bool, size int) {
	for _, r := range m.log.records {
		size += len(r)
	}
	flushed, err := m.rows.Flush()
	if err != nil {
		t.Fatal(err)
	}
	carry := m.host.Carry(flushed)
	if carry == nil {
		return false, size
	}
	for _, r := range carry { // behind the old ones: positions stay as they are
		m.log.Append(r)
	}
	m.host.Carried(uint64(len(m.log.records)))
	return true, size
}

// TestStateIsKeptDuringASearch: a late replica compares rows for longer than others keep a
// state that nobody asks for. It gets that state, and need not begin with a newer one.
func TestStateIsKeptDuringASearch(t *testing.T) {
	testenv.FullTier(t)
	l, waits, begun := &loaded{every: 16}, 0, uint64(0)
	var beside []func()
	l.turn = func() {
		late := l.all[3]
		begun = late.host.Transfers().Started
		late.host.state.jobs.start = func(run func()) { beside = append(beside, run) }
		if x := late.host.stateSync.transfer; x != nil && x.searching && len(beside) > 0 && waits < 2*askedFor {
			waits++
			return
		}
		for len(beside) > 0 {
			run := beside[0]
			beside = beside[1:]
			run()
			late.round(late.host.Ran)
		}
	}
	if after := l.run(t, 3*askedFor); after < 0 || waits < 2*askedFor || begun != 1 {
		t.Errorf("I9: %d transfers were begun until one ended, after %d ticks of which %d were waited", begun, after, waits)
	}
}

// TestTimeoutRecoversWhileLittleIsOrdered: one primary after the other falls out, and a
// request comes twice a second: without a moment's rest, and far too few for an interval.
// Nobody waits longer for the next view than for the first [I9].
func TestTimeoutRecoversWhileLittleIsOrdered(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	first := message.Ticks(0)
	for id := range 4 {
		for range 10 {
			s.run(40)
			s.put("b")
		}
		s.all[id].cut = true
		before := s.now
		s.put("c")
		if took := s.now - before; first == 0 {
			first = took
		} else if took > first+20 {
			t.Errorf("without primary %d a request waits for %d ticks, without the first for %d", id, took, first)
		}
		s.all[id].cut = false
		s.all[id].host.LinkUp(message.ToAll)
	}
}
