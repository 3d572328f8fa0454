package live

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// removalTarget is the time from the first proof until a liar with little data has no seat.
const removalTarget = time.Minute

// liars has the settings of the command.
type liars struct {
	binary string
	nodes  int
	rate   float64
	hold   time.Duration
	only   string
	keep   bool
	reporter
}

func liarsCmd() *cobra.Command {
	x := &liars{}
	cmd := &cobra.Command{
		Use:   "liars",
		Short: "Check that a cluster under load removes liars by itself, within its limit",
		Long: `Liars has two parts, each on a new cluster in groups of four, with puts to every group.

In the part "removal", a quarter of the nodes lie, each after the one before has gone. They
equivocate and sign false checkpoints in turn. Each must lose all its seats without a command.
The operator then removes them, and their proofs must verify while no node runs. It prints
the time from the first proof until each has no seat, for which the target is 60 s.

In the part "rollout", node after node restarts with a build that signs false checkpoints, and
that reports the same version as the others. It goes on beyond the limit on removals, and the
nodes beyond it must keep all their seats.

Both require that no correct node is convicted, and that no acknowledged write is lost.
Exit code 4 means that a requirement does not hold, and the cluster's directory is kept.
A figure that misses its target does not affect the exit code.`,
		Example: "  tagma-live liars\n  tagma-live liars --nodes 8 --only removal",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			x.reporter = newReporter(cmd)
			return x.run(cmd.Context())
		},
	}
	f := cmd.Flags()
	f.StringVar(&x.binary, "tagma", "bin/tagma", "the `binary` to test")
	f.IntVar(&x.nodes, "nodes", 16, "`number` of nodes")
	f.Float64Var(&x.rate, "rate", 100, "`puts` per second")
	f.DurationVar(&x.hold, "hold", 20*time.Second, "`time` for which the nodes beyond the limit must keep their seats")
	f.StringVar(&x.only, "only", "", "run only this `part`: removal or rollout")
	f.BoolVar(&x.keep, "keep", false, "keep the cluster's directory, with the nodes' logs")
	return cmd
}

func (x *liars) run(ctx context.Context) error {
	if err := checkNodes(x.nodes); err != nil {
		return err
	}
	if !slices.Contains([]string{"", "removal", "rollout"}, x.only) || x.rate < 1 || x.rate > 1e5 {
		return errors.New("--only must be removal or rollout, and --rate from 1 to 100000")
	}
	flags := []string{"--group-size", fmt.Sprint(replicas), "--set", "view-timeout=2s"} // the nodes share this machine's CPUs
	for _, part := range []struct {
		name string
		run  func(*liarRun, context.Context) error
	}{{"removal", (*liarRun).removal}, {"rollout", (*liarRun).rollout}} {
		if x.only != "" && x.only != part.name {
			continue
		}
		if err := (setup{binary: x.binary, keep: x.keep, nodes: x.nodes, flags: flags}).run(ctx, func(c *testbed.Cluster) error {
			t := &liarRun{Cluster: c, options: x, reporter: x.reporter}
			if err := t.start(ctx); err != nil {
				return err
			}
			defer t.load.close()
			return c.Blame(ctx, part.run(t, ctx))
		}); err != nil {
			return err
		}
	}
	return nil
}

// liarRun is a cluster under load, in which some nodes lie.
type liarRun struct {
	*testbed.Cluster
	reporter
	options *liars
	load    *worker
	lying   []int // in the order in which they began
}

// start runs the nodes and the load. With eight keyspaces for each node, every group has some.
func (t *liarRun) start(ctx context.Context) (err error) {
	if err := t.Up(ctx); err != nil {
		return err
	}
	t.logf("the cluster is in %s", t.Dir)
	j := &puts{Dir: clientDir(t.Cluster, 1), Prefix: "put/", Value: 128, Timeout: time.Minute, Rate: t.options.rate}
	for i := range 8 * len(t.Nodes) {
		j.Keyspaces = append(j.Keyspaces, fmt.Sprint("load-", i))
	}
	if t.load, err = startWorker(ctx, nil, job{Puts: j}); err == nil {
		t.load.next()
	}
	return err
}

// observe returns the nodes by ID. It requires that the correct ones run, and that none of them is convicted.
func (t *liarRun) observe(ctx context.Context) ([]health.Node, error) {
	l, err := testbed.Query[struct{ Nodes []health.Node }](ctx, t.Cluster, "node", "ls", "--timeout", "1m")
	if err != nil {
		return nil, err
	}
	for _, n := range l.Nodes {
		if !slices.Contains(t.lying, n.ID) {
			err = errors.Join(err, t.Require(!n.Convicted, "the correct node %d is convicted", n.ID),
				t.Require(!t.Nodes[n.ID].Ended(), "the correct node %d has ended: %s", n.ID, testbed.LastLine(t.Nodes[n.ID].Log())))
		}
	}
	return l.Nodes, err
}

// await polls until a node is as wanted.
func (t *liarRun) await(ctx context.Context, id int, what string, wanted func(health.Node) bool) ([]health.Node, error) {
	for began := time.Now(); async.Sleep(ctx, time.Second); {
		nodes, err := t.observe(ctx)
		if err != nil || wanted(nodes[id]) {
			return nodes, err
		}
		if time.Since(began) > 2*patience {
			return nil, t.Require(false, "node %d is not %s after %v: %+v", id, what, 2*patience, nodes[id])
		}
	}
	return nil, ctx.Err()
}

// corrupt restarts the node with the most seats as a liar, among those that share no group with one.
// It returns -1 if there is none.
func (t *liarRun) corrupt(ctx context.Context, behaviour string) (liar health.Node, _ error) {
	nodes, err := t.observe(ctx)
	liar.ID = -1
	for _, n := range nodes {
		shares := func(id int) bool {
			return id == n.ID || slices.ContainsFunc(n.Groups, func(g uint64) bool { return slices.Contains(nodes[id].Groups, g) })
		}
		if len(n.Groups) > len(liar.Groups) && !slices.ContainsFunc(t.lying, shares) {
			liar = n
		}
	}
	if err != nil || liar.ID < 0 {
		return liar, err
	}
	t.logf("node %d, of groups %v, restarts with --byzantine %s", liar.ID, liar.Groups, behaviour)
	t.lying = append(t.lying, liar.ID)
	t.Nodes[liar.ID].Misbehave(behaviour)
	return liar, t.Restart(ctx, liar.ID, 0)
}

func seatless(n health.Node) bool { return n.Convicted && len(n.Groups) == 0 }

func (t *liarRun) removal(ctx context.Context) error {
	var slowest time.Duration
	for i := range len(t.Nodes) / 4 {
		behaviour := []string{"equivocate", "lie"}[i%2]
		liar, err := t.corrupt(ctx, behaviour)
		if err != nil {
			return err
		}
		if _, err := t.await(ctx, liar.ID, "without a seat", seatless); err != nil {
			return err
		}
		proven, convicted, gone, err := t.times(ctx, liar.ID)
		if err != nil {
			return err
		}
		slowest = max(slowest, gone.Sub(proven))
		if err := t.printf("liar node=%d behaviour=%s seats=%d proof_to_conviction_s=%.1f proof_to_no_seat_s=%.1f",
			liar.ID, behaviour, len(liar.Groups), convicted.Sub(proven).Seconds(), gone.Sub(proven).Seconds()); err != nil {
			return err
		}
	}
	written, err := t.auditLoad(ctx)
	if err != nil {
		return err
	}
	proofs, err := t.verifyOffline(ctx)
	return errors.Join(err, t.printf("removal nodes=%d liars=%d slowest_s=%.1f target_s=%.0f met=%t %s proofs_verified=%d",
		len(t.Nodes), len(t.lying), slowest.Seconds(), removalTarget.Seconds(), slowest <= removalTarget, written, proofs))
}

// times returns when the first node had a proof against a liar, when it was convicted, and when it lost its last seat.
func (t *liarRun) times(ctx context.Context, id int) (proven, convicted, gone time.Time, _ error) {
	h, err := testbed.Query[health.History](ctx, t.Cluster, "events", "--kind", "conviction", "--grep", fmt.Sprintf("[Nn]ode %d (was convicted|has no seat)", id), "--timeout", "1m")
	if err != nil || len(h.Events) < 2 {
		return proven, convicted, gone, errors.Join(err, t.Require(false, "the events do not show the conviction and the removal of node %d: %+v", id, h.Events))
	}
	convicted, gone = h.Events[0].Time, h.Events[len(h.Events)-1].Time
	proven = convicted
	for _, p := range t.Nodes {
		var a control.Accusation
		file, err := os.ReadFile(filepath.Join(p.Dir, "accusations", fmt.Sprint("node-", id)))
		if err == nil && codec.Decode(file, &a) == nil && a.Time < proven.UnixMilli() {
			proven = time.UnixMilli(a.Time)
		}
	}
	return proven, convicted, gone, nil
}

// auditLoad ends the load, and reads back what it has written.
func (t *liarRun) auditLoad(ctx context.Context) (figures string, _ error) {
	t.load.next()
	calls, err := report[tally](t.load)
	if err != nil {
		return "", err
	}
	t.load.next()
	a, err := report[audit](t.load)
	if err != nil {
		return "", err
	}
	_, err = t.observe(ctx)
	figures = fmt.Sprintf("acknowledged=%d failed=%d lost=%d p99_ms=%.0f", calls.Done, calls.failed(), a.Lost, calls.P99Millis)
	return figures, errors.Join(err, t.Require(calls.Done > 0 && a.Lost+a.RefusedStored == 0, "of %d acknowledged writes %d are lost, and %d refused ones are stored", calls.Done, a.Lost, a.RefusedStored))
}

// verifyOffline removes the liars, exports the evidence after that, and verifies it while no node runs.
func (t *liarRun) verifyOffline(ctx context.Context) (proofs int, _ error) {
	remove, dir := []string{"node", "remove", "--wait", "--timeout", patience.String()}, filepath.Join(t.Dir, "incident")
	for _, id := range t.lying {
		remove = append(remove, fmt.Sprint(id))
	}
	if _, err := t.Tagma(ctx, nil, remove...); err != nil {
		return 0, err
	}
	exported, err := testbed.Query[struct{ Files []string }](ctx, t.Cluster, "evidence", "export", dir, "--timeout", "1m")
	if err != nil {
		return 0, err
	}
	t.Kill(t.All()...)
	auditor := &testbed.Cluster{Binary: t.Binary, Dir: dir}
	verified, err := testbed.Query[struct{ Files []health.ExhibitText }](ctx, auditor, append([]string{"evidence", "verify"}, exported.Files...)...)
	for _, x := range verified.Files {
		err = errors.Join(err, t.Require(x.Proven && slices.Contains(t.lying, x.Accused), "%s, against node %d: %s", x.File, x.Accused, x.Problem))
	}
	for _, id := range t.lying {
		err = errors.Join(err, t.Require(slices.ContainsFunc(verified.Files, func(x health.ExhibitText) bool { return x.Accused == id && x.Conviction != nil }),
			"the export has no conviction of node %d", id))
	}
	return len(verified.Files), err
}

// rollout stops two nodes beyond the limit, or before a group would have two bad members.
func (t *liarRun) rollout(ctx context.Context) error {
	limit, beyond := len(t.Nodes)/4, map[int][]uint64{}
	for len(t.lying) < limit+2 {
		bad, err := t.corrupt(ctx, "lie")
		if err != nil {
			return err
		}
		if bad.ID < 0 {
			break
		}
		nodes, err := t.await(ctx, bad.ID, "removed or held back", func(n health.Node) bool { return seatless(n) || n.Removal == directory.RemovalAtLimit.String() })
		if err != nil {
			return err
		}
		if !seatless(nodes[bad.ID]) {
			beyond[bad.ID] = bad.Groups
		}
	}
	async.Sleep(ctx, t.options.hold)
	nodes, err := t.observe(ctx)
	if err != nil {
		return err
	}
	var violated findings
	removed := len(t.lying) - len(beyond)
	violated.unless(removed == limit && len(beyond) > 0, "%d of %d bad nodes have lost their seats, and the limit is %d", removed, len(t.lying), limit)
	for id, groups := range beyond {
		violated.unless(slices.Equal(nodes[id].Groups, groups), "node %d is beyond the limit, and its groups have changed from %v to %v", id, groups, nodes[id].Groups)
	}
	written, err := t.auditLoad(ctx)
	return errors.Join(err, violated.of(t.Cluster, "rollout"),
		t.printf("rollout nodes=%d bad=%d limit=%d removed=%d held_back=%d %s", len(t.Nodes), len(t.lying), limit, removed, len(beyond), written))
}
