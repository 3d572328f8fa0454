package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
)

// The replica becomes the primary again right after each abdication.
func TestHandoverWaitsForAMemberAndIsRateLimited(t *testing.T) {
	const minute = 60 * second
	var h handover
	var minutes []pbft.Ticks
	questions := 0
	for c := (clock{}); c.now < 30*minute; c.now = c.alarm {
		c.alarm = never
		if ask, abdicate := h.step(&c, h.askedAt >= 3*minute); abdicate {
			minutes, c.alarm = append(minutes, c.now/minute), c.now+1
		} else if ask {
			questions++
		}
	}
	if want := []pbft.Ticks{3, 13, 23}; !slices.Equal(minutes, want) || questions > 20 {
		t.Errorf("abdicated in minutes %v after %d questions, want %v", minutes, questions, want)
	}
}

func TestViewTimeoutFollowsRoundTrips(t *testing.T) {
	for want, times := range map[pbft.Ticks][]pbft.Ticks{120: {0, 30, 30, 30}, 8: {900, 0, 1, 2}, 200: {0, 900, 900, 900}} {
		if got := minViewTimeout(times, 2); got != want {
			t.Errorf("round trips %v: %d ticks, want %d", times, got, want)
		}
	}
	var key auth.PublicKey
	all := roundTrips{key: {}}
	for _, took := range []pbft.Ticks{90, 30, 40} {
		if all[key].nonce = 101; all.answered(key, 7, 101) || !all.answered(key, 101, 100+took) {
			t.Error("an answer was not matched by its nonce")
		}
	}
	if got := all[key].fastest; got != 30 {
		t.Errorf("the fastest of 90, 30 and 40 is %d", got)
	}
}
