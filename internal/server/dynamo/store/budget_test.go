package store

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

func TestBudgetFinishesEveryStepThatFitsAlone(t *testing.T) {
	var b Budget
	var inUse atomic.Int64
	step := func(bytes int) error {
		return b.Do(t.Context(), func(ctx context.Context) error {
			held := memory.NewHold(ctx) // the Budget releases it
			if err := held.Set(bytes); err != nil {
				return err
			}
			defer inUse.Add(-int64(bytes))
			if total := inUse.Add(int64(bytes)); total > max(sharedBudget, int64(bytes)) {
				t.Errorf("a step of %d bytes runs while %d are in use", bytes, total)
			}
			runtime.Gosched()
			return nil
		})
	}
	var steps sync.WaitGroup
	for i := range 200 {
		steps.Go(func() {
			if err := step([]int{1 << 20, sharedBudget / 2, soleBudget}[i%3]); err != nil {
				t.Error(err)
			}
		})
	}
	steps.Wait()
	if err := step(soleBudget + 1); !errors.Is(err, apierr.ErrBeyondMemory) || b.used.Load() != 0 {
		t.Errorf("a step that can never fit gives %v, and %d bytes stay reserved", err, b.used.Load())
	}
}
