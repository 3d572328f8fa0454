package live

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

func TestFailedAndStarvedCallersAreFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for slow, want := range map[time.Duration]string{time.Second: "<nil>", 4 * time.Second: "1 of them finished no call", time.Minute: "1 calls of them failed"} {
			w := workload{callers: 2, timeout: 5 * time.Second, call: func(ctx context.Context, caller, _ int) error {
				async.Sleep(ctx, []time.Duration{time.Second, slow}[caller])
				return ctx.Err()
			}}
			counts := w.run(t.Context(), 2500*time.Millisecond)
			if err := counts.check("them"); !strings.HasPrefix(fmt.Sprint(err), want) || counts.longest != min(slow, w.timeout) {
				t.Errorf("with calls of %v, the counts are %+v: %v", slow, counts, err)
			}
		}
	})
}
