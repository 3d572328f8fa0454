package subscription

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestOpeningIsRepeatedWithBackOff(t *testing.T) {
	var repeated []message.Ticks
	x := newTimers(0)
	for now := message.Ticks(0); !x.openingFailed(now); now++ {
		if x.renewalDue(now, Connecting) {
			repeated = append(repeated, now)
		}
	}
	if want := []message.Ticks{firstOpenRetry, 3 * firstOpenRetry, 7 * firstOpenRetry}; !slices.Equal(repeated, want) {
		t.Errorf("it is repeated at ticks %v, want %v", repeated, want)
	}
}
