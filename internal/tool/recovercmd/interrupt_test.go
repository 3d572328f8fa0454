package recovercmd

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
)

// endsAfterChecks is a context that passes a number of calls of Err, and ends at the next.
type endsAfterChecks struct {
	context.Context

	left   int
	cancel context.CancelFunc
}

func (c *endsAfterChecks) Err() error {
	if c.left--; c.left < 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// Each step may take minutes, so none may begin after Ctrl-C.
func TestDryRunAndComparisonStopAtEveryStep(t *testing.T) {
	const directories, groups = 2, 2
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := stoppedNotebooks(t, n)
		for flags, steps := range map[string]int{
			"":           directories + 2*groups + 1, // each group is merged and given its keyspaces; then the old nodes are probed
			" --compare": directories + groups,
		} {
			for passed := range steps {
				ctx, cancel := context.WithCancel(t.Context())
				text := c.quorumUntil(&endsAfterChecks{ctx, passed, cancel}, "--from DIR/node-0 --from DIR/node-1"+flags)
				cancel()
				left, _ := filepath.Glob(filepath.Join(c.Dir, files.ScratchPrefix+"*"))
				if !strings.HasPrefix(text, "error: interrupted; nothing was created") || len(left) > 0 {
					t.Errorf("quorum%s, interrupted at step %d of %d, leaves %v, and says: %s", flags, passed+1, steps, left, text)
				}
			}
		}
	})
}
