package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/tool/health"
)

const (
	downTime     = 2 * time.Second // of a node that is killed and restarted
	recoveryTime = time.Minute
)

// kill ends nodes at the same moment, and returns those that were running.
func (c *cluster) kill(ids ...int) (killed []*process) {
	for _, id := range ids {
		if p := c.nodes[id]; p.run != nil && !p.ended() {
			p.strike()
			killed = append(killed, p)
		}
	}
	for _, p := range killed {
		<-p.gone
	}
	return killed
}

// restart kills a node, and starts it again after a time.
func (c *cluster) restart(ctx context.Context, id int, down time.Duration) error {
	c.kill(id)
	sleep(ctx, down)
	return c.start([]int{id})
}

// makeLiar has a node lie from its next start on.
func (c *cluster) makeLiar(id int) { c.nodes[id].flags = []string{"--byzantine", "lie"} }

// move takes a keyspace to a random other group that suits, and waits until it has arrived.
func (c *cluster) move(ctx context.Context, keyspace string, logf func(string, ...any), suits func(placement) bool) error {
	from, noHome := query[placement](ctx, c, "keyspace", "describe", keyspace)
	l, err := query[layout](ctx, c, "group", "ls")
	others := slices.DeleteFunc(l.Groups, func(g placement) bool { return g.Group == from.Group || !suits(g) })
	if err = errors.Join(noHome, err); err != nil || len(others) == 0 {
		return cmp.Or(err, errors.New("no other group suits"))
	}
	to := others[rand.IntN(len(others))]
	logf("%s moves from group %d %v to group %d %v", keyspace, from.Group, from.Nodes, to.Group, to.Nodes)
	if _, err := c.tagma(ctx, nil, "keyspace", "move", keyspace, fmt.Sprint(to.Group), "--wait"); err != nil {
		return err
	}
	logf("%s has moved", keyspace)
	return nil
}

// awaitHealth returns what is still wrong after recoveryTime.
func (c *cluster) awaitHealth(ctx context.Context, liar int) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTime)
	defer cancel()
	wrong := errors.New("tagma status did not finish")
	for wrong != nil && sleep(ctx, time.Second) {
		status, err := query[struct{ Groups []health.Group }](ctx, c, "status")
		if err == nil {
			wrong = unhealthy(status.Groups, liar)
		} else if ctx.Err() == nil {
			wrong = err
		}
	}
	return errors.Join(wrong, c.running())
}

// unhealthy names the replicas that are not ok, except for the liar's.
func unhealthy(groups []health.Group, liar int) (err error) {
	if len(groups) == 0 {
		return errors.New("tagma status lists no group")
	}
	for _, g := range groups {
		if len(g.Replicas) == 0 {
			err = errors.Join(err, fmt.Errorf("group %d has no known replica", g.Group))
		}
		for _, r := range g.Replicas {
			if r.ID != liar && r.Verdict != "ok" {
				err = errors.Join(err, fmt.Errorf("node %d in group %d is %s (%s)", r.ID, g.Group, r.Verdict, r.Reason))
			}
		}
	}
	return err
}
