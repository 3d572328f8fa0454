package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// zoneTourEntry is drawn by no seed, because it expects that nothing else goes wrong.
var zoneTourEntry = entry{name: entryZoneTour, list: action, do: (*turn).tourZones, most: 1, once: true}

// probePeriod is the time between the puts of a pause probe, and so the least pause that it reports.
const probePeriod = 100 * time.Millisecond

// tourZones loses each zone in each way.
func (t *turn) tourZones(ctx context.Context) error {
	defer t.start()()
	if err := t.requireMargin(ctx, nil); err != nil {
		return err
	}
	for _, how := range t.outages {
		var longest time.Duration
		for _, zone := range zoneNames {
			pause, err := t.visitZone(ctx, zone, how)
			if err != nil {
				return err
			}
			longest = max(longest, pause)
		}
		t.printf("zones nodes=%d fault=%s longest_pause_ms=%d", t.nodes(), how, longest.Milliseconds())
	}
	return nil
}

// visitZone returns the longest pause of writes from the fault until the cluster is whole again.
func (t *turn) visitZone(ctx context.Context, zone string, how Outage) (time.Duration, error) {
	keyspaces, err := t.keyspacePerGroup(ctx)
	if err != nil {
		return 0, err
	}
	nodes, probe := t.site.inZone(zone), t.probePauses(ctx, keyspaces)
	defer probe.stop()
	var down time.Duration
	var returned time.Time
	if err := t.loseZone(ctx, nodes, how, func() error {
		err := t.workWithout(ctx, nodes, keyspaces)
		down, returned = probe.take(), time.Now()
		return err
	}); err != nil {
		return 0, err
	}
	if err := t.requireMargin(ctx, nil); err != nil {
		return 0, err
	}
	back := probe.take()
	t.printf("zones nodes=%d fault=%s zone=%s groups=%d pause_ms=%d pause_on_return_ms=%d whole_again_s=%.0f",
		t.nodes(), how, zone, len(keyspaces), down.Milliseconds(), back.Milliseconds(), time.Since(returned).Seconds())
	return max(down, back), nil
}

// workWithout requires that every group, application and kind of command works while some nodes are away.
// keyspaces has one of each group, because the applications need not use them all.
func (t *turn) workWithout(ctx context.Context, nodes []*node, keyspaces []string) error {
	before := t.counted()
	t.linger(ctx) // the commands would take CPU time from the view changes
	require := func(what string, try step) error {
		return t.Patience.Require(ctx, model.Bystanders, what+" without a zone", func() error { return try(ctx) })
	}
	if err := t.requireMargin(ctx, nodes); err != nil {
		return err
	}
	for _, name := range keyspaces {
		if err := require("a write to keyspace "+name, func(ctx context.Context) error { return t.putProbe(ctx, name) }); err != nil {
			return err
		}
	}
	for _, command := range []struct {
		what string
		do   step
	}{{"a backup", t.incrementalBackup}, {"changing client keys", t.changeClients}, {"creating and deleting a table", t.changeTables}} {
		if err := require(command.what, command.do); err != nil {
			return err
		}
	}
	return require("running all applications", func(context.Context) (err error) {
		now := t.counted()
		for _, e := range selected(application, t.Entries) {
			if now[e.name] <= before[e.name]+max(e.callers, t.pacing[e.name].callers) { // each caller may have been about to finish a step
				err = errors.Join(err, fmt.Errorf("%s has completed no new step", e.name))
			}
		}
		return err
	})
}

// requireMargin waits until `tagma status` says exactly what each group can lose without some nodes.
// It is a violation at once if status promises more than that.
func (t *turn) requireMargin(ctx context.Context, away []*node) error {
	return t.Patience.Require(ctx, model.Margin, "a true report of `tagma status`", func() error {
		report, err := t.status(ctx)
		if err != nil {
			return err
		}
		for _, g := range report.Groups {
			want := t.groupSize().Outages()
			for _, r := range g.Replicas {
				if slices.ContainsFunc(away, func(n *node) bool { return n.ID == r.ID }) {
					want--
				} else if r.Verdict != "ok" {
					err = errors.Join(err, fmt.Errorf("node %d is %s in group %d: %s", r.ID, r.Verdict, g.Group, r.Reason))
				}
			}
			if want < 0 {
				return model.Bystanders.Violated("group %d has more members among the nodes %v than it can lose", g.Group, away)
			} else if g.CanLose > want {
				return model.Margin.Violated("without the nodes %v, status says that group %d can lose %d more", away, g.Group, g.CanLose)
			} else if g.CanLose < want {
				err = errors.Join(err, fmt.Errorf("group %d can lose %d, and status says %d", g.Group, want, g.CanLose))
			}
		}
		for _, zone := range zoneNames {
			if want := away == nil || zone == zoneOf(away[0].ID); survives(report, zone) != want {
				err = errors.Join(err, fmt.Errorf("without the nodes %v, status is wrong about an outage of zone %s", away, zone))
			}
		}
		if away == nil {
			return cmp.Or(err, testbed.Unhealthy(report.Groups, -1))
		}
		return err
	})
}

// keyspacePerGroup returns the name of a keyspace in each group that holds data.
func (t *turn) keyspacePerGroup(ctx context.Context) (names []string, _ error) {
	l, err := query[layout](ctx, t, "group", "ls")
	if err != nil {
		return nil, err
	}
	seen := map[uint64]bool{}
	for i := range 64 * len(l.Groups) {
		name := fmt.Sprint("pause", i)
		if group := t.client.Keyspace(name).Config().Group; !seen[group] {
			seen[group], names = true, append(names, name)
		}
	}
	return names, nil
}

func (t *turn) putProbe(ctx context.Context, keyspace string) error {
	_, _, err := t.client.Keyspace(keyspace).Put(ctx, kv.Put{Key: []byte("probe")})
	return err
}

// pauseProbe measures the time between the acknowledged puts of some keyspaces.
type pauseProbe struct {
	stop func()

	mu      sync.Mutex
	last    []time.Time // by keyspace
	longest time.Duration
}

func (t *turn) probePauses(ctx context.Context, keyspaces []string) *pauseProbe {
	ctx, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	p := &pauseProbe{last: slices.Repeat([]time.Time{time.Now()}, len(keyspaces)), stop: func() { cancel(); writers.Wait() }}
	for i, name := range keyspaces {
		writers.Go(func() {
			for async.Sleep(ctx, probePeriod) {
				if t.putProbe(ctx, name) == nil {
					p.acknowledge(i)
				}
			}
		})
	}
	return p
}

func (p *pauseProbe) acknowledge(keyspace int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longest, p.last[keyspace] = max(p.longest, time.Since(p.last[keyspace])), time.Now()
}

// take returns the longest pause since the last call, including those that still last.
func (p *pauseProbe) take() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	longest := max(p.longest, time.Since(slices.MinFunc(p.last, time.Time.Compare)))
	p.longest = 0
	return longest
}
