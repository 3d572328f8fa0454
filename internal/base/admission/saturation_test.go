package admission

import (
	"testing"
	"time"
)

func TestSaturation(t *testing.T) {
	for name, c := range map[string]struct {
		ticks      int
		wait, work time.Duration // in each
		want       bool
	}{
		"light load":      {100, time.Millisecond, Tick / 4, false},
		"one long wait":   {1, time.Second, 0, false},
		"waits for a CPU": {20, Tick / 2, 0, true},
		"a busy loop":     {20, 0, Tick * 3 / 4, true},
	} {
		now := time.Unix(1, 0)
		s, busy := Saturation{began: now}, false
		for range c.ticks {
			now = now.Add(Tick)
			s.Waited(c.wait)
			s.Worked(c.work)
			busy = s.Busy(now)
		}
		if later := s.Busy(now.Add(2 * WaitMemory)); busy != c.want || later {
			t.Errorf("%s: busy is %t, and %t after a rest", name, busy, later)
		}
	}
}
