package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The replica becomes the primary again right after each abdication.
func TestHandoverWaitsForAMemberAndIsRateLimited(t *testing.T) {
	const minute = 60 * second
	var h handover
	var times []message.Ticks
	questions := 0
	for c := (clock{}); c.now < 30*minute; c.now = c.alarm {
		c.alarm = never
		if ask, abdicate := h.step(&c, h.askedAt >= 3*minute); abdicate {
			times, c.alarm = append(times, c.now), c.now+1
			h.stopAsking() // another member leads for a moment
		} else if ask {
			questions++
		}
	}
	var pauses []message.Ticks
	for i := 1; i < len(times); i++ {
		pauses = append(pauses, (times[i]-times[i-1]-handoverAnswer)/second)
	}
	if want := []message.Ticks{5, 10, 20, 40, 80, 160, 320, 600}; !slices.Equal(pauses, want) || times[0]/minute != 3 || questions-len(times) > 17 {
		t.Errorf("abdicated at the ticks %v after %d questions, want pauses of %v s from the third minute on", times, questions, want)
	}
}

// A faulty member causes some abdications, and then waits until the pause has started over.
func TestHandoverStaysRareIfItsPauseStartsOver(t *testing.T) {
	const hour = 60 * 60 * second
	for burst := 1; burst <= 12; burst++ {
		var h handover
		abdications, from := 0, message.Ticks(0)
		for c := (clock{}); c.now < 100*hour; c.now = max(c.alarm, from) {
			c.alarm = never
			if _, abdicate := h.step(&c, true); !abdicate {
				continue
			}
			if abdications%burst == 0 && h.pause != minHandoverPause {
				t.Fatalf("after a quiet hour the pause is %d ticks", h.pause)
			}
			abdications++
			c.alarm = c.now + 1
			if abdications%burst == 0 {
				from = h.notBefore + hour
			}
		}
		if abdications > 100*6+burst {
			t.Errorf("bursts of %d make %d abdications in 100 hours", burst, abdications)
		}
	}
}

func TestViewTimeoutFollowsRoundTrips(t *testing.T) {
	for want, times := range map[message.Ticks][]message.Ticks{120: {0, 30, 30, 30}, 8: {900, 0, 1, 2}, 200: {0, 900, 900, 900}} {
		if got := timeoutRoundTrips * groupRoundTrip(times, 2); got != want {
			t.Errorf("round trips %v: %d ticks, want %d", times, got, want)
		}
	}
	var key auth.PublicKey
	all := roundTrips{key: {}}
	for _, took := range []message.Ticks{90, 30, 40} {
		if all[key].nonce = 101; all.answered(key, 7, 101) || !all.answered(key, 101, 100+took) {
			t.Error("an answer was not matched by its nonce")
		}
	}
	if got := all[key].fastest; got != 30 {
		t.Errorf("the fastest of 90, 30 and 40 is %d", got)
	}
}
