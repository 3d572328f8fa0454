package mix

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	maxClockJump = 28 * time.Second // with the drift, the clocks stay within a minute of each other
	driftSteps   = 20
	maxDriftStep = 40 * time.Millisecond // too small for a node to take it for a jump
)

// clockFile holds the error of the node's clock. The machine's own clock never changes.
func (n *node) clockFile() string {
	return n.site.run.path(fmt.Sprintf("%s-clock-%v", filepath.Base(n.site.dir), n))
}

func (n *node) clockFlags() []string {
	if !n.site.run.has(entryClocks) {
		return nil
	}
	return []string{"--clock-error-file", n.clockFile()}
}

// wrongClock is the error of one node's clock: a jump, and a drift in equal steps.
type wrongClock struct {
	node       *node
	jump, step time.Duration
}

func setClocks(clocks []wrongClock, steps int) (err error) {
	for _, c := range clocks {
		err = errors.Join(err, os.WriteFile(c.node.clockFile(), fmt.Append(nil, c.jump+time.Duration(steps)*c.step), 0o600))
	}
	return err
}

// skewClocks makes the clocks of any number of nodes jump and drift, and then kills a node.
// A wrong clock does not count towards f, so every group must keep serving.
func (t *turn) skewClocks(ctx context.Context) (err error) {
	defer t.start()()
	upTo := func(most time.Duration) time.Duration { return time.Duration(t.random.Int64N(int64(2*most))) - most }
	var wrong, right []wrongClock
	nodes := t.site.all()
	for _, id := range t.random.Perm(len(nodes))[:1+t.random.IntN(len(nodes))] {
		c := wrongClock{nodes[id], upTo(maxClockJump), upTo(maxDriftStep)}
		t.log.Printf("%s: node %v jumps by %v and drifts by %v", t.name, c.node, c.jump, driftSteps*c.step)
		wrong, right = append(wrong, c), append(right, wrongClock{node: c.node, step: c.step})
	}
	for step := range driftSteps {
		err = errors.Join(err, setClocks(wrong, step+1))
		async.Sleep(ctx, 100*time.Millisecond)
	}
	if err == nil {
		err = t.hold(ctx)
	}
	if err == nil {
		err = t.kill(ctx)
	}
	for step := range driftSteps {
		err = errors.Join(err, setClocks(right, driftSteps-step-1))
		async.Sleep(ctx, 100*time.Millisecond)
	}
	return err
}
