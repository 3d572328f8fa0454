package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

func TestOneMemberCannotConfirmAPolicy(t *testing.T) {
	for want, claims := range map[uint64][]uint64{0: {9}, 3: {9, 3}, 4: {3, 9, 4, 2}} {
		if got := confirmedPolicy(claims, 2); got != want {
			t.Errorf("claims %v confirm policy %d, want %d", claims, got, want)
		}
	}
}

func TestALiarNeitherConfirmsNorWithholdsAPolicy(t *testing.T) {
	const wanted, far, silent = 5, 2 * stragglerTime, time.Hour
	seats := directory.Seats{Nodes: []int{0, 1, 2, 3}, Members: &placement.Configuration{Nodes: make([]placement.Node, 4)}}
	for name, x := range map[string]struct {
		claims [4]uint64
		delays [4]time.Duration
		number uint64
		final  bool
	}{
		"a liar is ahead":              {[4]uint64{9, 4, 4, 4}, [4]time.Duration{}, 4, true},
		"a liar is behind and near":    {[4]uint64{0, 5, 5, 5}, [4]time.Duration{0, 0, far, far}, 5, true},
		"only a liar and another":      {[4]uint64{0, 5, 5, 5}, [4]time.Duration{0, 0, silent, silent}, 0, false},
		"only two that have confirmed": {[4]uint64{5, 5, 5, 5}, [4]time.Duration{0, 0, silent, silent}, 5, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), policyTimeout/2)
			defer cancel()
			number, final := claimedPolicy(ctx, seats, wanted, func(ctx context.Context, n route.Node) (control.Message, error) {
				select {
				case <-time.After(x.delays[n.ID]):
					return &control.Progress{Status: directory.Status{Policy: x.claims[n.ID]}}, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			})
			if number != x.number || final != x.final {
				t.Errorf("%s: policy %d, final: %t", name, number, final)
			}
		})
	}
}
