package subscription

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/pbft"
)

func TestOpeningIsRepeatedWithBackOff(t *testing.T) {
	var repeated []pbft.Ticks
	x := newTimers(0)
	for now := pbft.Ticks(0); !x.openingFailed(now); now++ {
		if x.renewalDue(now, Connecting) {
			repeated = append(repeated, now)
		}
	}
	if want := []pbft.Ticks{firstOpenRetry, 3 * firstOpenRetry, 7 * firstOpenRetry}; !slices.Equal(repeated, want) {
		t.Errorf("it is repeated at ticks %v, want %v", repeated, want)
	}
}
