package transport

import (
	"slices"
	"testing"
)

// A burst is announced at its end, or earlier if it fills the inbox.
func TestBurstIsAnnouncedOnce(t *testing.T) {
	frame := []byte("request")
	for capacity, want := range map[int][]int{8: {5}, 2: {2, 2, 1}} {
		in := NewInbox(capacity * frameCost(frame))
		var rounds []int
		in.OnArrival(func() { rounds = append(rounds, len(in.Drain(nil, 100))) })
		f := in.feedFor(1)
		for i := range 5 {
			f.putInBurst(Received{Frame: frame}, i < 4)
		}
		if !slices.Equal(rounds, want) {
			t.Errorf("capacity %d: rounds of %v frames, want %v", capacity, rounds, want)
		}
	}
}

func TestBurstOfANewMemberIsHandledAtOnce(t *testing.T) {
	in, handled := NewInbox(0), 0
	in.OnArrival(func() { handled += len(in.Drain(nil, 100)) })
	f := in.feedFor(1)
	in.Prefer(func(Key) bool { return true })
	if f.putInBurst(Received{Frame: []byte("vote")}, true); handled != 1 {
		t.Error("a vote waits for the rest of its burst")
	}
}
