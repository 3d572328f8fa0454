package mix

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// cutOneLink cuts the link between two nodes, which both still reach all others.
func (t *turn) cutOneLink(ctx context.Context) error {
	linked := t.site.founders()
	return t.strike(ctx, t.site.all()[:linked], func(n *node) error {
		defer t.sever(health.Link{n.ID, (n.ID + 1 + t.random.IntN(linked-1)) % linked})()
		defer n.disturb()()
		return t.hold(ctx, n)
	})
}

// sever breaks a link's connections, or has them carry nothing in one direction or in both.
func (t *turn) sever(l health.Link) (mend func()) {
	c, how := t.site.cluster, pick(t.random, "refused", "silent", "silent one way")
	t.log.Printf("%s: %v is %s", t.name, l, how)
	switch how {
	case "refused":
		return c.Disconnect(l[0], l[1])
	case "silent":
		there, back := c.Silence(l[0], l[1:]), c.Silence(l[1], l[:1])
		return func() { there(); back() }
	}
	return c.Silence(l[0], l[1:])
}

// stopAny takes `tagma status` at its word: it stops as many nodes as every group can lose, and writes
// must go on. Unlike other faults it ignores what the run knows about the cluster, such as a damaged
// suspect. Most turns first cut a link, and mend it only if status objects.
//
// Status cannot foresee later faults, so none begins during the turn, and no node is replaced or
// rotates its key. For the same reason no node lies.
func (t *turn) stopAny(ctx context.Context) error {
	defer t.start()()
	for _, lock := range []*sync.Mutex{&t.site.rotating, &t.site.recovering, &t.site.replacing} {
		lock.Lock()
		defer lock.Unlock()
	}
	report, err := t.awaitMargin(ctx)
	if err != nil {
		return err
	}
	if l, third, ok := t.hiddenLink(report); ok && t.random.IntN(4) > 0 {
		mend := sync.OnceFunc(t.sever(l))
		defer mend()
		if report, ok = t.canLoseOne(ctx); ok {
			return t.writeWithout(ctx, t.allowedToStop(report, third)...)
		}
		mend()
		if report, err = t.awaitMargin(ctx); err != nil {
			return err
		}
	}
	return t.writeWithout(ctx, t.allowedToStop(report, pick(t.random, t.site.all()...))...)
}

// allowedToStop returns a node, and its zone, its host or as many random others as a report allows to stop with it.
func (t *turn) allowedToStop(r health.Report, first *node) []*node {
	if zone := zoneOf(first.ID); survives(r, zone) && t.random.IntN(2) == 0 {
		return t.site.inZone(zone)
	}
	for _, host := range r.Hosts {
		if host.SurvivesOutage && len(host.Nodes) > 1 && slices.Contains(host.Nodes, first.ID) {
			return slices.DeleteFunc(t.site.all(), func(n *node) bool { return !slices.Contains(host.Nodes, n.ID) })
		}
	}
	others := slices.DeleteFunc(t.site.all(), func(n *node) bool { return n == first })
	t.random.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append(others[:leastMargin(r)-1], first)
}

// status returns the report of `tagma status`, whatever its exit code.
func (t *turn) status(ctx context.Context) (r health.Report, _ error) {
	out := t.tagma(ctx, "status")
	if err := json.Unmarshal([]byte(out.stdout), &r); err != nil || len(r.Groups) == 0 {
		return r, errors.Join(errors.New("`tagma status` lists no group"), out.err(), err)
	}
	return r, nil
}

// leastMargin is how many nodes a report with groups allows to stop, whichever they are.
func leastMargin(r health.Report) int {
	return slices.MinFunc(r.Groups, func(a, b health.Group) int { return a.CanLose - b.CanLose }).CanLose
}

// canLoseOne reports whether `tagma status` says so of every group.
func (t *turn) canLoseOne(ctx context.Context) (health.Report, bool) {
	r, err := t.status(ctx)
	return r, err == nil && leastMargin(r) > 0
}

// awaitMargin gives the cluster a short time to get over earlier faults.
func (t *turn) awaitMargin(ctx context.Context) (health.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	for range 4 {
		if r, ok := t.canLoseOne(ctx); ok {
			return r, nil
		} else if !async.Sleep(ctx, callTimeout/10) {
			break
		}
	}
	return health.Report{}, errors.New("`tagma status` allows no node to stop")
}

// hiddenLink chooses a link that no primary uses, so that its loss slows no replica, and a third
// member of a group that has both its ends.
func (t *turn) hiddenLink(r health.Report) (_ health.Link, third *node, ok bool) {
	for range 64 {
		members := slices.DeleteFunc(slices.Clone(pick(t.random, r.Groups...).Replicas), func(x health.Replica) bool { return x.ID < 0 || x.ID >= t.site.founders() })
		if len(members) < 3 {
			continue
		}
		order := t.random.Perm(len(members))
		l := health.Link{members[order[0]].ID, members[order[1]].ID}
		if !slices.ContainsFunc(r.Groups, func(g health.Group) bool {
			return slices.ContainsFunc(g.Replicas, func(x health.Replica) bool {
				return l == health.Link{g.Primary, x.ID} || l == health.Link{x.ID, g.Primary}
			})
		}) {
			return l, t.site.all()[members[order[2]].ID], true
		}
	}
	return health.Link{}, nil, false
}

// writeWithout stops or kills some nodes, and requires a series of puts within the timeout of one call.
// A single put would prove little, because a group without a connected quorum still executes a few.
func (t *turn) writeWithout(ctx context.Context, nodes ...*node) error {
	t.log.Printf("%s: status allows the nodes %v to stop", t.name, nodes)
	if n := nodes[0]; t.random.IntN(2) == 0 {
		if err := n.whileUp(func() error { return n.terminate(ctx) }); err != nil {
			return errors.Join(err, n.restart(nil))
		}
	}
	return whileStopped(nodes, func() error {
		return t.Patience.Require(ctx, model.Margin, "writing after a stop that `tagma status` allowed", func() error {
			ctx, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			for i := range 4 * bystanders {
				name := bystanderName(i % bystanders)
				if _, _, err := t.client.Keyspace(name).Put(ctx, kv.Put{Key: []byte("margin")}); err != nil {
					return fmt.Errorf("put %d, to %s, without the nodes %v: %w", i+1, name, nodes, err)
				}
			}
			return nil
		})
	})
}

// terminate stops the node as a service manager does. The caller holds the lock.
func (n *node) terminate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	defer n.Stop()
	err := n.Signal(syscall.SIGTERM)
	select {
	case <-n.Gone:
	case <-ctx.Done():
	}
	if crash := crashLine.FindString(n.Log()); crash != "" {
		return model.Bystanders.Violated("node %v has crashed: %s", n, crash)
	}
	return err
}
