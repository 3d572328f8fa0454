package host

import "testing"

// stalledBasicTransfer returns a basic transfer whose first answer from source 0 is on its way.
func stalledBasicTransfer(t *testing.T) (*slowDownlink, *transfer) {
	t.Helper()
	l := newSlowDownlink(t, sizedRows{1, 10}, 1<<20)
	s := &l.all[3].host.stateSync
	s.basic = true
	for ticks := 0; len(l.queues[0]) == 0; ticks++ {
		if l.run(1); ticks == 1000 {
			t.Fatal("source 0 does not answer")
		}
	}
	return l, s.transfer
}

// Release 357cff8 does so, and its saved simulator runs must replay.
func TestBasicTransferTakesACorrectAnswerOfALiar(t *testing.T) {
	l, x := stalledBasicTransfer(t)
	x.sources[0].lied = true
	if l.give(l.queues[0][0]); x.into == nil {
		t.Error("the head was not taken")
	}
}

// Without keep-alives, only these fetches make the sources hold the state.
func TestIdleBasicTransferAsksEverySourceAgain(t *testing.T) {
	l, x := stalledBasicTransfer(t)
	s, before := &l.all[3].host.stateSync, len(x.asks)
	x.asked = s.at.now - holdTime + 1
	if s.advance(); len(x.asks) != before {
		t.Fatal("it asks before holdTime has passed")
	}
	x.asked--
	if s.advance(); len(x.asks) != before+3 {
		t.Errorf("%d new fetches, want one for each of three sources", len(x.asks)-before)
	}
}
