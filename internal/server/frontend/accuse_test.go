package frontend

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
)

func TestALiarsSuccessorIsNamedToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		samples := [][]int{{2}, {2}, nil, {2}, {2}}
		suspects := func() (ids []int) {
			if ids, samples = samples[0], samples[1:]; len(samples) == 0 {
				cancel()
			}
			return ids
		}
		var log strings.Builder
		accuse(ctx, suspects, slog.New(slog.NewTextHandler(&log, nil)))
		if got := strings.Count(log.String(), "replica 2 contradicted"); got != 2 {
			t.Errorf("two nodes with the number 2 have lied, and the log names %d:\n%s", got, log.String())
		}
	})
}
