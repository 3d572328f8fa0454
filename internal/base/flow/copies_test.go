package flow

import "testing"

func TestCopiesShareTheRateEqually(t *testing.T) {
	const rate, seconds = 1 << 20, 100
	var c Copies
	sizes, sent := []int{3 << 20, 256 << 10, 1 << 10}, make([]int, 3)
	for now := range uint64(100 * seconds) {
		c.Advance(now, rate)
		for i, size := range sizes {
			for x := (Copy{To: i}); c.Wait(x, 0) == 0; sent[i] += size {
				c.Charge(x, size)
			}
		}
	}
	for i, got := range sent {
		if share := rate * seconds / len(sizes); got < share*99/100 || got > share+sizes[i]+rate/100 {
			t.Errorf("messages of %d bytes: %d were sent, and an equal share is %d", sizes[i], got, share)
		}
	}
}

func TestCopiesSaveNothingUpAndForgetALimitThatEnds(t *testing.T) {
	var c Copies
	if c.Charge(Copy{}, 1<<30); c.Wait(Copy{}, 0) != 0 {
		t.Error("a copy waits without a limit")
	}
	c.Advance(1, 100_000)
	c.Advance(1<<40, 100_000)
	if c.Charge(Copy{}, 300_000); c.Wait(Copy{}, 0) != 300 || c.Wait(Copy{}, 200_000) != 100 || c.Wait(Copy{Group: 1}, 0) != 0 {
		t.Errorf("after a long pause: %+v", c)
	}
	if c.Advance(1<<40, 0); c.Wait(Copy{}, 0) != 0 {
		t.Error("a copy waits for a limit that has ended")
	}
}
