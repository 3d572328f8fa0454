package cli

import (
	"context"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// A command knows which of its writes were answered. A Go program has only the error.
func TestErrorAfterASkipHasAnUnknownOutcome(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	compactTable := func(ctx context.Context, c *client.Client) error {
		table, err := c.Table(ctx, "t")
		if err != nil {
			return err
		}
		return table.Compact(ctx, 0)
	}
	defragment := func(ctx context.Context, c *client.Client) error {
		_, err := c.ControlPlane().Defragment(ctx)
		return err
	}
	for setup, call := range map[string]func(context.Context, *client.Client) error{withEmptiedTable: compactTable, withTombstoneAtQuota: defragment} {
		x, failedLate := preparedTrial(t, faultSuite{start: oneNode}, faultCase{setup: setup, skips: true}), 0
		for n := 1; ; n++ {
			before, f := x.state(), &stepFault{kind: unsentRequest, n: n, steps: map[stepKind]int{}}
			err := call(context.WithValue(t.Context(), faultKey{}, f), x.cluster.client.Keyspace(x.vars["N"]))
			if f.count(unsentRequest) < n {
				x.must(err)
				break
			}
			if x.state() == before {
				continue
			}
			var e *client.Error
			if !errors.As(err, &e) || e.Outcome != client.OutcomeUnknown {
				t.Errorf("after %q, request %d fails behind a skipped revision, and the error is %v", setup, n, err)
			}
			failedLate++
			x.prepare()
		}
		if failedLate == 0 {
			t.Errorf("after %q, no request follows the skip", setup)
		}
	}
}
