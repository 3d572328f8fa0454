package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
)

// Node 7 answers every member but this one, so no witness misses it.
func TestWaitForALinkEndsWithOneWarning(t *testing.T) {
	r := runningRig(t, 4)
	var warned []auth.PublicKey
	r.o.MissedLinks = func(members []auth.PublicKey) { warned = append(warned, members...) }
	r.AwaitLinks()
	r.answerProbe(5, 6)
	for seconds := 1; seconds <= 70; seconds++ {
		r.now += second - 1
		r.answerProbe(5, 6)
		switch awaited := r.AwaitedLinks(); {
		case seconds < 55:
			r.expect(slices.Equal(awaited, keysOf(7)) && warned == nil, "after %d s it waits for %d members, and has warned of %d", seconds, len(awaited), len(warned))
		case seconds > 61:
			r.expect(awaited == nil && slices.Equal(warned, keysOf(7)), "after %d s it waits for %d members, and has warned of %d", seconds, len(awaited), len(warned))
		}
	}
}
