package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

const (
	policyQueries = 32 // groups at a time
	policyTimeout = 2 * time.Second
)

// WithPolicies returns the snapshot with every group as WithPolicy returns it.
func (c *Conn) WithPolicies(ctx context.Context, s *directory.Snapshot) *directory.Snapshot {
	next := *s
	next.Groups = slices.Clone(s.Groups)
	for _, g := range async.Map(s.LiveGroups(), policyQueries, func(g *directory.Group) *directory.Group { return c.WithPolicy(ctx, s, g) }) {
		next.Groups[g.ID] = g
	}
	return &next
}

// WithPolicy returns a group's row with the newest policy that f+1 of its members confirm.
// The directory's record of that number may lag for good.
func (c *Conn) WithPolicy(ctx context.Context, s *directory.Snapshot, g *directory.Group) *directory.Group {
	if g.Status.Number == 0 || g.Condemned() || g.Status.Policy >= s.Policy.Number {
		return g
	}
	c.mu.Lock()
	number := c.policies[g.ID]
	c.mu.Unlock()
	if number < s.Policy.Number {
		number = max(number, c.askPolicy(ctx, g, s.Policy.Number))
		c.mu.Lock()
		c.policies[g.ID] = max(c.policies[g.ID], number)
		c.mu.Unlock()
	}
	row := *g
	row.Status.Policy = max(row.Status.Policy, number)
	return &row
}

// askPolicy returns the number of a group's policy, or 0. It stops asking once that is as high as wanted.
func (c *Conn) askPolicy(ctx context.Context, g *directory.Group, wanted uint64) uint64 {
	ctx, cancel := sshagent.WithTimeout(ctx, min(c.timeout, policyTimeout))
	defer cancel()
	direct, stop := sshagent.WithTimeout(ctx, min(c.timeout, policyTimeout)/2)
	defer stop()
	number, final := claimedPolicy(direct, g.Seats, wanted, func(ctx context.Context, n route.Node) (control.Message, error) {
		return c.Ask(ctx, n, g.ID, &control.GetProgress{})
	})
	if final {
		return number
	}
	if r, err := c.Do(ctx, g.ID, &control.GetPolicy{}); err == nil { // a coordinator may reach the group
		return max(number, r.Version)
	}
	return number
}

// claimedPolicy asks the members for their progress, and returns the policy that f+1 of them have reached. That is
// final if it is the wanted one, or if a quorum has answered. Among fewer answers, a quick liar could keep it low for ever.
func claimedPolicy(ctx context.Context, seats directory.Seats, wanted uint64, ask func(context.Context, route.Node) (control.Message, error)) (number uint64, final bool) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var nodes []route.Node
	for seat, id := range seats.Nodes {
		nodes = append(nodes, route.Node{ID: id, Node: seats.Members.Nodes[seat]})
	}
	var mu sync.Mutex
	var claims []uint64
	size := seats.Size()
	answers := askAll(ctx, nodes, size.Quorum(), func(ctx context.Context, n route.Node) bool {
		answer, _ := ask(ctx, n)
		p, ok := answer.(*control.Progress)
		if ok {
			mu.Lock()
			defer mu.Unlock()
			claims = append(claims, p.Status.Policy)
			if number = confirmedPolicy(claims, size.Weak()); number >= wanted {
				stop()
			}
		}
		return ok
	})
	return number, number >= wanted || answers >= size.Quorum()
}

// confirmedPolicy returns the highest number that at least weak members have reached.
func confirmedPolicy(claims []uint64, weak int) uint64 {
	if len(claims) < weak {
		return 0
	}
	return slices.Sorted(slices.Values(claims))[len(claims)-weak]
}
