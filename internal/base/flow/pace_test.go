package flow

import "testing"

func TestSlowSource(t *testing.T) {
	const long = 1 << 20
	for name, c := range map[string]struct {
		others     []uint64 // ticks that each took
		size       int      // of their deliveries
		guess, now uint64
		want       bool
	}{
		"the others are quick":           {others: []uint64{1, 1, 240}, size: long, want: true},
		"only f are quick":               {others: []uint64{1, 240, 240}, size: long},
		"the others are a bit quicker":   {others: []uint64{60, 60, 60}, size: long},
		"the others sent little":         {others: []uint64{1, 1, 1}, size: 1000},
		"the others are unknown":         {},
		"the others deserve a trial":     {others: []uint64{1, 1, 1}, size: 1000, guess: 1, want: true},
		"the others failed their trial":  {others: []uint64{200, 200}, size: long, guess: 1},
		"the others are far away":        {guess: 60},
		"its time is nearly over":        {guess: 1, now: 240*holdFactor - 1, want: true},
		"it is given another chance":     {guess: 1, now: 240 * holdFactor},
		"the others were quick long ago": {others: []uint64{1, 1, 1}, size: long, now: paceMemory},
	} {
		all := Paces{{}, {Guess: c.guess}, {Guess: c.guess}, {Guess: c.guess}}
		all[0].Delivered(0, long, 240)
		all[0].Delivered(0, long, 1) // one quick delivery clears nothing
		for i, took := range c.others {
			all[i+1].Delivered(0, c.size, took)
			all[i+1].Delivered(0, 1, 1)
		}
		if got := all.Slow(0, c.now, 2); got != c.want {
			t.Errorf("%s: slow: %t", name, got)
		}
	}
}
