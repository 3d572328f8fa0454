package flow

import (
	"cmp"
	"testing"
)

// pacedStore is a store that saves a fixed amount of work in a tick, and takes a checkpoint every 2 s.
type pacedStore struct {
	WritePacer
	capacity, done int64
	tick, saved    uint64
}

func newPacedStore(capacity int64) *pacedStore {
	return &pacedStore{WritePacer: WritePacer{MaxTarget: 128 << 20}, capacity: capacity}
}

// bulkBytes is the size of a large request, which causes bulkWork.
const bulkBytes, bulkWork = 10_000, 40_000

// run offers so many large requests in each tick, and returns how many were admitted and their longest pause.
func (s *pacedStore) run(ticks, offered int, each func()) (admitted, pause int) {
	last := 0
	for i := range ticks {
		s.tick++
		if s.tick%200 == 0 {
			s.Checkpoint(s.tick)
		}
		if len(s.unsaved) > 0 {
			s.done += s.capacity
			if s.done >= s.unsaved[0].work {
				s.done, s.saved = 0, s.unsaved[0].seq
			}
		}
		s.Advance(s.tick, s.saved, true)
		s.Rewind()
		for range offered {
			if s.Admit(bulkBytes, false) {
				s.Executed(bulkBytes, bulkWork-bulkBytes)
				admitted, last = admitted+1, i
			}
		}
		pause = max(pause, i-last)
		each()
	}
	return admitted, pause
}

func TestWritePacerFollowsTheStoreSmoothly(t *testing.T) {
	s := newPacedStore(0)
	for _, capacity := range []int64{100_000, 20_000, 200_000} {
		s.capacity = capacity
		s.run(6000, 10, func() {})
		var backlog int64
		admitted, pause := s.run(6000, 10, func() { backlog = max(backlog, s.Backlog()) })
		if percent := int64(admitted) * bulkWork * 100 / (6000 * capacity); percent < 85 || percent > 101 || pause > 5 || backlog > 500*capacity {
			t.Errorf("capacity %d: %d%% are used, with pauses of %d ticks and a backlog of %d", capacity, percent, pause, backlog/capacity)
		}
	}
}

func TestWritePacerLeavesAQuickStoreAlone(t *testing.T) {
	s := newPacedStore(50 * bulkWork)
	s.run(1000, 0, func() {})
	if admitted, _ := s.run(3000, 10, func() {}); admitted != 30_000 {
		t.Errorf("%d of 30000 requests were admitted", admitted)
	}
}

func TestWritePacerLetsLightWritersPass(t *testing.T) {
	s := newPacedStore(100_000)
	s.run(6000, 10, func() {
		if s.tick%5 == 0 && !s.Admit(300, false) {
			t.Fatalf("a small request waits at tick %d", s.tick)
		}
	})
}

// A compaction, or a faulty primary, can order as much work as the store takes.
func TestWritePacerStarvesNobody(t *testing.T) {
	s := newPacedStore(100_000)
	if _, pause := s.run(6000, 1, func() { s.Executed(0, 100_000) }); pause > 100 {
		t.Errorf("a request has waited for %d ticks", pause)
	}
}

func TestWritePacerKeepsTheOrderOfArrival(t *testing.T) {
	s := newPacedStore(100_000)
	s.run(6000, 10, func() {})
	s.Advance(s.tick+10, s.saved, true)
	if s.Admit(bulkBytes, false) {
		t.Error("a new request has passed those that wait")
	}
	if s.Rewind(); !s.Admit(bulkBytes, false) {
		t.Error("the oldest request still waits")
	}
}

func TestWritePacerBeginsWithAFullBucket(t *testing.T) {
	p := WritePacer{MaxTarget: 128 << 20, work: 1 << 20, ticks: 1, limitedUntil: 100}
	p.Advance(1, 0, false)
	p.Executed(0, 1<<20)
	p.Advance(1, 0, false)
	if p.rate == 0 || !p.Admit(bulkBytes, false) {
		t.Errorf("at a rate of %d, a quick store makes a request wait", p.rate)
	}
}

func TestOneHugeRequestDoesNotStarveItsQueue(t *testing.T) {
	s := newPacedStore(20_000)
	compact := func() { s.Executed(0, int(s.capacity)) }
	s.run(6000, 1, compact)
	s.run(200, 0, compact)
	if s.Open() || !s.Admit(1<<20, false) {
		t.Fatal("the request has not used the reserved rate")
	}
	if _, pause := s.run(6000, 1, compact); pause > 2*maxDebtTicks {
		t.Errorf("the next request has waited for %d ticks", pause)
	}
}

func TestBulkWritesKeepAShareBesideACompaction(t *testing.T) {
	const ticks = 500
	s := newPacedStore(20_000)
	s.run(6000, 1, func() {})
	admitted, _ := s.run(ticks, 1, func() { s.Executed(0, int(s.capacity)) })
	if percent := int64(admitted) * bulkWork * 100 / (ticks * s.capacity); percent < 20 {
		t.Errorf("bulk writes get %d%% of the capacity", percent)
	}
}

// The store is twice as fast as the load, but has only saved empty checkpoints so far.
func TestWritePacerDoesNotStallTheStartOfALoad(t *testing.T) {
	s := newPacedStore(20 * bulkWork)
	s.run(1000, 0, func() {})
	if admitted, pause := s.run(600, 10, func() {}); admitted < 5500 || pause > 0 {
		t.Errorf("%d of 6000 requests were admitted, with a pause of %d ticks", admitted, pause)
	}
}

// The store has not managed the checkpoint's work in its time, and nothing is known about how much less it manages.
func TestOverdueFirstCheckpointLeavesAQuarterOfItsRate(t *testing.T) {
	const work, ticks = 20_000_000, 200
	s := newPacedStore(0)
	s.Advance(1, 0, true)
	s.Executed(0, work)
	s.Checkpoint(1)
	s.Advance(1+ticks, 0, true)
	if s.rate == 0 || s.rate > work/ticks/4 {
		t.Errorf("the rate is %d, although the store has not managed %d", s.rate, work/ticks)
	}
}

func TestLargerCheckpointDoesNotRaiseAMeasuredCapacity(t *testing.T) {
	const capacity = 100_000
	for name, c := range map[string]struct{ ticks, factor int64 }{
		"slow and far smaller": {slowTicks, 4 * sampleFactor},
		"quick and comparable": {slowTicks - 1, sampleFactor},
	} {
		p := WritePacer{MaxTarget: 128 << 20, work: capacity * c.ticks, ticks: c.ticks, limitedUntil: holdTicks}
		p.Executed(0, int(c.factor*p.work))
		p.Checkpoint(1)
		if p.Advance(1, 0, true); p.rate == 0 || p.rate > capacity {
			t.Errorf("after checkpoints that were %s, the rate is %d at a capacity of %d", name, p.rate, capacity)
		}
	}
}

// A checkpoint waits 3 s for its quorum. That says nothing about the store, which is quick.
func TestOutageDoesNotThrottleALaterLoad(t *testing.T) {
	for name, c := range map[string]struct {
		bytes int
		idle  uint64
	}{"a nearly empty checkpoint": {1000, 1}, "a larger one, long ago": {200_000, forgetTicks + 1}} {
		p := WritePacer{MaxTarget: 64 << 20}
		p.Advance(1, 0, false)
		p.Executed(0, c.bytes)
		p.Checkpoint(1)
		p.Advance(301, 0, true)
		p.Advance(301+c.idle, 1, false)
		for i := range 1000 {
			if !p.Admit(8000, false) {
				t.Errorf("after %s, only %d requests are admitted", name, i)
				break
			}
			p.Executed(8000, 8000)
			p.Advance(302+c.idle+uint64(i/10), 1, false)
		}
	}
}

// A step of cleaning or a merge makes some checkpoints take several times as long as the others.
func TestOneSlowCheckpointDoesNotStallALoad(t *testing.T) {
	const capacity = 4 * bulkWork
	s := newPacedStore(capacity)
	s.run(3000, 10, func() {})
	lowest := s.rate
	note := func() { lowest = min(lowest, cmp.Or(s.rate, lowest)) }
	s.capacity /= 5
	s.run(1000, 10, note)
	s.capacity = capacity
	s.run(1000, 10, note)
	if lowest < capacity/14 {
		t.Errorf("the rate has fallen to %d, although the store always managed %d", lowest, capacity/5)
	}
}

func TestEstimateIsForgottenOnlyAfterIdleTime(t *testing.T) {
	for name, beBusy := range map[string]func(*WritePacer){
		"a slot has executed": func(p *WritePacer) {
			p.Advance(forgetTicks, 0, false)
			p.Executed(0, 1)
		},
		"a checkpoint was worked on": func(p *WritePacer) {
			p.Checkpoint(1)
			p.Advance(forgetTicks, 0, true)
		},
	} {
		p := WritePacer{MaxTarget: 128 << 20, work: 20_000_000, ticks: 200}
		p.Advance(1, 0, false)
		p.Executed(0, 1<<20)
		beBusy(&p)
		if p.Advance(2*forgetTicks, 0, false); p.ticks == 0 {
			t.Errorf("the estimate is dropped, although %s lately", name)
		}
		if p.Advance(2*forgetTicks+1, 0, false); p.ticks != 0 {
			t.Errorf("the estimate is kept long after %s", name)
		}
	}
}

func TestNearlyEmptyCheckpointsEndPacingHoweverLongTheyWait(t *testing.T) {
	const checkpoints, ticks = 30, 300
	p := WritePacer{MaxTarget: 128 << 20, work: 20_000_000, ticks: 200}
	for seq := uint64(1); seq <= checkpoints; seq++ {
		p.Checkpoint(seq)
		p.Advance(seq*ticks, seq, true)
	}
	p.Executed(0, 1<<20)
	if p.Advance(checkpoints*ticks+1, checkpoints, false); p.rate != 0 {
		t.Errorf("the next load is limited to %d bytes a tick", p.rate)
	}
}

// The backlog is 20 times the target. Quick checkpoints may overstate the capacity, so no part of that is promised.
func TestWritersKeepAQuarterOfAMeasuredCapacity(t *testing.T) {
	const capacity = 100_000
	for ticks, want := range map[int64]int64{slowTicks: capacity / 4, slowTicks - 1: capacity / 20} {
		p := WritePacer{MaxTarget: 128 << 20, work: capacity * ticks, ticks: ticks}
		p.Executed(0, 20*capacity*targetTicks)
		if p.Advance(1, 0, false); p.rate != want {
			t.Errorf("after checkpoints of %d ticks, the rate is %d instead of %d", ticks, p.rate, want)
		}
	}
}
