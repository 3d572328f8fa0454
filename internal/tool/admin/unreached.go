package admin

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// Unreached has a member of a group probe its links, and returns those of some other members that
// have not answered it within wait. That is the member's own claim. If it makes none, the result is empty.
func (c *Conn) Unreached(ctx context.Context, from route.Node, group uint64, others []route.Node, wait time.Duration) (unreached []route.Node) {
	ctx, cancel := sshagent.WithTimeout(ctx, 2*wait)
	defer cancel()
	others = slices.Clone(others)
	var probing time.Time // since when the member is known to probe
	began := time.Now()
	for range async.Attempts(ctx, 10*time.Millisecond, 200*time.Millisecond) {
		last := !probing.IsZero() && time.Since(probing) >= wait
		answer, _ := c.Ask(ctx, from, group, &control.GetUnreached{WithinMillis: uint64(time.Since(began).Milliseconds())}) // a failure is a missing answer
		m, ok := answer.(*control.Unreached)
		if !ok {
			return unreached
		}
		others = slices.DeleteFunc(others, func(n route.Node) bool { return !slices.Contains(m.Members, n.Key) })
		switch {
		case last || len(others) == 0:
			return others
		case probing.IsZero():
			probing = time.Now()
		case time.Since(probing) >= wait/2: // in case the last answer comes too late
			unreached = slices.Clone(others)
		}
	}
	return unreached
}
