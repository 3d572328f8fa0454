package backup

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/base/jobs"
)

func TestCopiesThatExceedTheDiskTakeTurnsUnlessJobsAreChosen(t *testing.T) {
	const exabyte = 1 << 60
	for _, chosen := range []bool{false, true} {
		ctx, dir := t.Context(), t.TempDir()
		if chosen {
			ctx = jobs.With(ctx, 2)
		}
		synctest.Test(t, func(t *testing.T) {
			space := temporarySpace(ctx, dir)
			defer space.Reserve(exabyte)()
			var admitted atomic.Bool
			go func() {
				defer space.Reserve(exabyte)()
				admitted.Store(true)
			}()
			if synctest.Wait(); admitted.Load() != chosen {
				t.Errorf("with a chosen number: %t, the second copy has begun: %t", chosen, admitted.Load())
			}
		})
	}
}
