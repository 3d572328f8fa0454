package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const entryUpgradeTour = "upgrade-tour"

var (
	upgradeTourEntry = entry{name: entryUpgradeTour, list: action, do: (*turn).upgradeTour, most: 1, once: true}
	enableVersion2   = []string{"upgrade", "--machine", "2"}
)

// QueueUpgrade returns a run that takes the queue from version 1 to 2 on eight nodes, in which no call may fail.
// Its groups have seven members, so that any node can be down beside the liar, which keeps its seats.
func QueueUpgrade() Options {
	return Options{Entries: []string{entryProducers, entryWorkers, entryFollowers, entryUpgradeTour},
		preset: preset{nodeCount: 8, members: 7, steadyLiar: true, noFailures: true, timeout: time.Minute,
			required: map[string]int{entryUpgradeTour: 1, eventMoved: 2, eventReleased: 1}}}
}

// install restarts a node with the first release of the queue, or with the second.
func (t *turn) install(ctx context.Context, n *node, first bool) error {
	return t.strike(ctx, []*node{n}, func(n *node) error {
		t.log.Printf("%s: node %v gets the first release: %v", t.name, n, first)
		if err := n.restart(func() error { n.firstRelease.Store(first); return nil }); err != nil {
			return err
		}
		return t.awaitHealth(ctx)
	})
}

// awaitHealth waits until all replicas but the suspect's are ok. Only a preset can require that, because it knows the faults.
func (t *turn) awaitHealth(ctx context.Context) error {
	healthy := func() error {
		status, err := query[struct{ Groups []health.Group }](ctx, t, "status")
		if status.Groups == nil { // otherwise the exit code may be due to the suspect
			return err
		}
		return testbed.Unhealthy(status.Groups, t.site.suspect.ID)
	}
	if t.noFailures {
		return t.Patience.Require(ctx, model.WayBack, "the return of a node", healthy)
	}
	if err := t.await(ctx, "the return of a node", func() bool { return healthy() == nil }); err != nil {
		t.log.Printf("%s: %v", t.name, err)
	}
	return ctx.Err()
}

// rollOut gives every node the second release, one at a time.
func (t *turn) rollOut(ctx context.Context) (err error) {
	for _, n := range t.site.all() {
		if err == nil && n.firstRelease.Load() {
			err = t.install(ctx, n, false)
		}
	}
	return err
}

// rollBack returns a node that has a seat to the first release, which must prevent the upgrade, and then rolls it forward.
func (t *turn) rollBack(ctx context.Context) error {
	n := t.site.others(t.random)[0]
	if err := t.install(ctx, n, true); err != nil {
		return err
	}
	if t.noFailures { // otherwise the node may be drained, and the upgrade need not wait for it
		if r := t.tagma(ctx, enableVersion2...); r.outcome != model.NotDone || !strings.Contains(r.text(), "version 2") {
			return model.Outcomes.Violated("with the first release on node %v, the upgrade exits with %d: %s", n, r.code, r.text())
		}
		t.linger(ctx)
	}
	return t.install(ctx, n, false)
}

// upgradeMachine takes the queue to version 2 while the applications run, or fails the run.
func (t *turn) upgradeMachine(ctx context.Context) error {
	if t.switched.Load() {
		return nil
	}
	t.note(t.name, t.rollOut(ctx)) // enableInATruce makes up for a failure
	if !t.ordered.Load() && t.random.IntN(2) == 0 {
		t.note(t.name, t.rollBack(ctx))
	}
	if err := t.Patience.Require(ctx, model.WayBack, "the upgrade of the machine", func() error { return t.enableInATruce(ctx) }); err != nil {
		return err
	}
	t.switched.Store(true)
	t.count(eventSwitched)
	return nil
}

// enableInATruce tries to enable version 2. That needs every node with a seat, so it waits for the
// present faults to end. New ones may begin as soon as a node has learnt of the upgrade.
func (t *turn) enableInATruce(ctx context.Context) error {
	if err := t.rollOut(ctx); err != nil {
		return err
	}
	defer t.site.victims.setTruce(false)
	for !t.site.victims.setTruce(true) {
		if !async.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	for _, n := range t.site.stopped() {
		t.log.Printf("%s: node %v is revived: %v", t.name, n, t.revive(ctx, n))
	}
	t.ordered.Store(true)
	ended := make(chan error, 1)
	go func() { ended <- t.operate(ctx, enableVersion2...).err() }()
	for len(ended) == 0 && !slices.ContainsFunc(t.site.all(), func(n *node) bool { return strings.Contains(n.Log(), switchBegins) }) {
		async.Sleep(ctx, 50*time.Millisecond) // the end of ctx ends the command
	}
	t.site.victims.setTruce(false)
	return <-ended
}

// upgradeTour takes the steps of QueueUpgrade, none of which may fail.
func (t *turn) upgradeTour(ctx context.Context) error {
	for _, s := range []struct {
		what string
		do   step
	}{
		{"a kill before the switch", t.killAndWait},
		{"the rollout", t.rollOut},
		{"the rollback", t.rollBack},
		{"a move before the switch", t.moveQueue},
		{"a backup before the switch", t.fullBackup},
		{"the switch", t.switchBesideAKill},
		{"a start of the first release", t.startFirstRelease},
		{"a kill after the switch", t.killAndWait},
		{"a move after the switch", t.moveQueue},
		{"a backup after the switch", t.fullBackup},
	} {
		if err := s.do(ctx); err != nil {
			return cmp.Or(ctx.Err(), model.Bystanders.Violated("%s has failed: %v", s.what, err))
		}
		t.printf("done: %s", s.what)
	}
	return nil
}

// busiest returns the correct node that is the primary of the most groups.
func (t *turn) busiest(ctx context.Context) (*node, error) {
	status, err := query[struct{ Groups []health.Group }](ctx, t, "status")
	if status.Groups == nil {
		return nil, err
	}
	leads := map[int]int{}
	for _, g := range status.Groups {
		for _, r := range g.Replicas {
			if r.Role == "primary" {
				leads[r.ID]++
			}
		}
	}
	return slices.MaxFunc(t.site.others(t.random), func(a, b *node) int { return leads[a.ID] - leads[b.ID] }), nil
}

func (t *turn) killAndWait(ctx context.Context) error {
	n, err := t.busiest(ctx)
	if err == nil {
		err = n.restart(func() error { return t.hold(ctx, n) })
	}
	if err != nil {
		return err
	}
	return t.awaitHealth(ctx)
}

// moveQueue takes a queue to another group, and waits for that.
func (t *turn) moveQueue(ctx context.Context) error {
	q := t.anyQueue()
	now, noHome := query[home](ctx, t, "keyspace", "describe", q.name)
	l, err := query[layout](ctx, t, "group", "ls")
	if err = cmp.Or(noHome, err); err != nil {
		return err
	}
	others := slices.DeleteFunc(l.Groups, func(g health.Placement) bool { return g.Group == now.Group })
	if err = t.tagma(ctx, "keyspace", "move", q.name, fmt.Sprint(pick(t.random, others...).Group), "--wait").err(); err == nil {
		t.count(eventMoved)
	}
	return err
}

// These are what a node logs at the first and the last step of the switch.
const (
	switchBegins = " machine=2" // it has marked its directory
	switchEnds   = `msg="machine version in force" version=2`
)

// switchBesideAKill kills a primary as soon as it has learnt of the upgrade, which must succeed nevertheless.
func (t *turn) switchBesideAKill(ctx context.Context) error {
	n, err := t.busiest(ctx)
	if err != nil {
		return err
	}
	t.ordered.Store(true)
	ended := make(chan error, 1)
	go func() { ended <- t.tagma(ctx, append(enableVersion2, "--timeout", "3m")...).err() }()
	for len(ended) == 0 && !strings.Contains(n.Log(), switchBegins) {
		async.Sleep(ctx, time.Millisecond) // the end of ctx ends the command
	}
	err = n.restart(func() error {
		if !slices.ContainsFunc(t.site.others(t.random), func(x *node) bool { return x != n && !strings.Contains(x.Log(), switchEnds) }) {
			return errors.New("it has ended before the kill")
		}
		return t.hold(ctx, n)
	})
	if err := cmp.Or(<-ended, err); err != nil {
		return err
	}
	t.switched.Store(true)
	return t.awaitHealth(ctx)
}

// startFirstRelease requires that a program without the version in force refuses to run a node, which then returns.
func (t *turn) startFirstRelease(ctx context.Context) error {
	n := t.site.others(t.random)[0]
	if err := n.restart(func() error {
		first := t.program("start", n.Dir)
		first.Path = t.FirstRelease
		run, err := launch.Start(first, t.path("first-release.log"), (*exec.Cmd).Start)
		if err != nil {
			return err
		}
		defer run.Kill()
		select {
		case <-run.Done():
		case <-time.After(time.Duration(t.Patience)):
		}
		if line := testbed.LastLine(run.Log()); !run.Exited() || !strings.Contains(line, "version 2") {
			return fmt.Errorf("it does not refuse node %v for its version: %s", n, line)
		}
		return nil
	}); err != nil {
		return err
	}
	return t.awaitHealth(ctx)
}

// finishQueues is finish for the queue, once the cluster is healthy. It ends with a new cluster from
// the newest backup of version 1.
func (t *turn) finishQueues(ctx context.Context) error {
	t.eachQueue(func(q *jobQueue) error {
		err := t.auditQueue(ctx, q)
		jobs, claims := q.Size()
		t.printf("%s: jobs=%d claims=%d", q.name, jobs, claims)
		return err
	})
	t.printf("longest_call=%v", time.Duration(t.longest.Load()).Round(time.Millisecond))
	for _, audit := range []step{t.auditNodes, t.auditConvictions, t.findLeaks} {
		t.note("audit", t.Patience.Require(ctx, model.WayBack, "the last audit", func() error { return audit(ctx) }))
	}
	kept := t.backups.kept(t.Dir)
	before := slices.DeleteFunc(slices.Clone(kept), func(b backup) bool { return b.switching })
	for _, b := range slices.Compact([]backup{before[len(before)-1], kept[len(kept)-1]}) {
		q, name := t.anyQueue(), t.unique("copy")
		err := t.Patience.Require(ctx, model.WayBack, "restoring a queue", func() error {
			return t.tagma(ctx, "restore", b.path, "--keyspace", q.name, "--as", name, "--yes").err()
		})
		if err == nil {
			err = t.auditRestored(ctx, q, name, b)
		}
		t.note("audit", err)
	}
	return t.restoreQueues(ctx, before[len(before)-1])
}

func (t *turn) restoreQueues(ctx context.Context, b backup) error {
	s, err := (&rebuild{t, t.restoringCluster(b)}).carryOut(ctx)
	if err != nil {
		return err
	}
	defer s.close()
	t.eachQueue(func(q *jobQueue) error { return t.auditRestored(ctx, q, q.name, b) })
	return nil
}

func (r *run) eachQueue(audit func(*jobQueue) error) {
	var audits sync.WaitGroup
	for _, q := range r.queues {
		audits.Go(func() { r.note("audit", audit(q)) })
	}
	audits.Wait()
}
