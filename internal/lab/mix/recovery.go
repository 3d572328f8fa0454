package mix

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const acceptLoss = "--accept-loss"

// rebuild is an operator's decision to give up a cluster. It is the cause that cancels all other turns.
type rebuild struct {
	*turn
	build func(context.Context) (dir string, _ error) // runs once all nodes have stopped
}

func (*rebuild) Error() string { return "the operator gives the cluster up" }

func (t *turn) rebuildWith(build func(context.Context) (string, error)) error {
	defer t.start()()
	t.site.giveUp(&rebuild{t, build})
	return nil
}

// carryOut starts the new cluster, to which the applications must follow by themselves.
func (b *rebuild) carryOut(ctx context.Context) (*site, error) {
	defer b.begin(b.name)()
	b.site.close()
	b.note("audit", b.site.compareAuditLogs())
	dir, err := b.build(ctx)
	if err = cmp.Or(ctx.Err(), err, removeReserves(b.path(b.site.dir))); err != nil {
		return nil, err
	}
	s, err := b.openSite(dir)
	if err != nil {
		return nil, err
	}
	t := b.run.turn(s, b.name, 0)
	if err := t.Patience.Require(ctx, model.WayBack, "a call to the new cluster", func() error {
		return t.probe(ctx, client.DefaultKeyspace, "followed")
	}); err != nil {
		s.close()
		return nil, err
	}
	t.note("audit", t.auditClients(ctx))
	return s, nil
}

// create runs a command that makes a cluster in dir. The operator cannot walk away from this one.
func (t *turn) create(ctx context.Context, dir string, args ...string) error {
	r := t.operate(ctx, args...)
	if m := pardonAdvice.FindStringSubmatch(r.text()); m != nil && r.code > 0 { // a run has no other host
		args = append(slices.Clip(args), "--pardon", m[1])
		r = t.operate(ctx, args...)
	}
	if r.outcome != model.Unknown {
		return r.err()
	} else if exists(t.path(dir)) {
		return nil
	}
	return t.tagma(ctx, args...).err()
}

// announceLoss records that the writes of some datasets may be lost, until its result is called with an outcome.
func (t *turn) announceLoss(named func(*apps.Dataset) bool) func(model.Outcome) {
	ends := []func(model.Outcome){t.site.facts.Lose(), t.apps.LoseDynamoTable(named)}
	for _, d := range t.apps.Datasets() {
		if !named(d) {
			continue
		}
		t.log.Printf("%s: writes to %s may be lost", t.name, d.Name)
		d.Lossy.Store(true)
		ends = append(ends, d.Ledger.Lose())
		if d == t.apps.Vault {
			t.access.agreeToOldUsers()
			if t.site.tainted.Load() { // a liar can hide the loss
				t.access.logins.Agree(t.access.logins.Revoked()...)
			}
		}
	}
	return func(o model.Outcome) {
		for _, end := range ends {
			end(o)
		}
	}
}

// flagValue returns the word after a flag.
func flagValue(args []string, flag string) string {
	if i := slices.Index(args, flag); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}

// brokenGroup is a part of the output of `tagma recover`.
type brokenGroup struct {
	Group              uint64
	Missing, Survivors []int
	Loss               string
	UnderWay           bool `json:"under_way"`
	Holds              health.Holdings
}

// keepsAll reports whether a group's recovery must keep every write. A faulty survivor can withhold some.
func (t *turn) keepsAll(g brokenGroup) bool {
	return g.Loss == "none" && (!t.site.suspect.faulty() || !slices.Contains(g.Survivors, t.site.suspect.ID))
}

func mayBeIn(d *apps.Dataset, g brokenGroup) bool {
	return !g.Holds.Known || g.Holds.Unnamed > 0 || namedIn(d, slices.Concat(g.Holds.Keyspaces, g.Holds.Tables))
}

// namedIn reports whether a list has the dataset or one of its shards.
func namedIn(d *apps.Dataset, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(strings.Split(name, "/"), d.Name) })
}

// recoverGroups runs `tagma recover`, and then the command that it prints.
func (t *turn) recoverGroups(ctx context.Context) error {
	t.site.recovering.Lock()
	defer t.site.recovering.Unlock()
	return t.followPlan(ctx, t.random.IntN(3) == 0)
}

// followPlan may replace the first group by hand. Whatever becomes of that, `tagma recover` must do the rest.
func (t *turn) followPlan(ctx context.Context, byHand bool) error {
	began := model.Now()
	r := t.operate(ctx, "recover")
	if strings.Contains(r.next(), "node replace --force") {
		return errors.Join(r.err(), t.replaceGone(ctx))
	}
	var plan struct {
		State, Next string
		Groups      []brokenGroup
	}
	if err := cmp.Or(r.err(), json.Unmarshal([]byte(r.stdout), &plan)); err != nil {
		return err
	}
	step := printedStep(plan.Next)
	switch {
	case step == nil && plan.State != "root_lost" || len(plan.Groups) == 0:
		return nil
	case plan.State == "root_lost":
		if lost := slices.DeleteFunc(t.site.all(), func(n *node) bool { return !n.gone() || !slices.Contains(plan.Groups[0].Missing, n.ID) }); step == nil || len(lost) <= t.groupSize().Outages() {
			return errors.New("the first printed step is to wait for the missing nodes, which will return")
		}
		return t.rebuildWith(func(ctx context.Context) (string, error) { return t.recoverQuorum(ctx, step) })
	}
	if g := plan.Groups[0]; byHand && t.keepsAll(g) && !g.UnderWay {
		t.note(t.name, t.replaceGroup(ctx, g))
		return t.followPlan(ctx, false)
	}
	return t.repair(ctx, step, plan.Groups, began)
}

// gone reports whether a node is lost, or its last words ask for its replacement. Only a stale
// disk may lose a rotated key.
func (n *node) gone() bool {
	line, _ := n.exited()
	return n.lost.Load() || strings.Contains(line, "replace") && (n.reverted.Load() || !strings.Contains(line, "has a newer key"))
}

// replaceGone provides the running nodes that a recovery has asked for.
func (t *turn) replaceGone(ctx context.Context) (err error) {
	for _, n := range t.site.all() {
		if n.gone() {
			t.site.recovered.Store(true)
			err = errors.Join(err, t.replace(ctx, n, "--force"))
		}
	}
	return err
}

// replaceGroup rebuilds a group from the directories of its survivors, if the other members are lost.
func (t *turn) replaceGroup(ctx context.Context, g brokenGroup) error {
	args := []string{"recover", "group", fmt.Sprint(g.Group)}
	for _, n := range t.site.all() {
		switch {
		case slices.Contains(g.Survivors, n.ID):
			args = append(args, "--from", launch.NodeDir(t.site.dir, n.ID))
		case !slices.Contains(g.Missing, n.ID):
		case n.lost.Load():
			args = append(args, "--destroyed", n.String())
		default:
			return fmt.Errorf("node %v will return", n)
		}
	}
	t.site.recovered.Store(true)
	if err := t.operate(ctx, "recover", "condemn", fmt.Sprint(g.Group)).err(); err != nil {
		return err
	}
	return t.operate(ctx, append(args, "--wait")...).err()
}

// repair runs a printed command that rebuilds groups within the cluster.
func (t *turn) repair(ctx context.Context, step []string, groups []brokenGroup, planned model.Moment) error {
	ids := strings.Split(flagValue(step, "--destroyed"), ",")
	// Of a node that has been replaced, the command declares only the old key.
	destroyed := slices.DeleteFunc(t.site.all(), func(n *node) bool { return !slices.Contains(ids, n.String()) || n.revived.Load() })
	var keys []string
	for _, n := range destroyed {
		if !n.faulty() { // the suspect's key may be changing
			keys = append(keys, cmp.Or(keyIn(n.Dir), keyIn(n.awayDir())))
		}
	}
	end := func(model.Outcome) {}
	if lossy := slices.DeleteFunc(slices.Clone(groups), t.keepsAll); len(lossy) > 0 {
		end = t.announceLoss(func(d *apps.Dataset) bool {
			return slices.ContainsFunc(lossy, func(g brokenGroup) bool { return mayBeIn(d, g) })
		})
	}
	t.site.recovered.Store(true)
	r := t.operate(ctx, step...)
	end(r.outcome)
	if strings.Contains(r.next(), acceptLoss) && !slices.Contains(step, acceptLoss) {
		for i := range groups { // the flag covers them all
			groups[i].Loss = "accepted"
		}
		return t.repair(ctx, append(step, acceptLoss), groups, planned)
	}
	if r.code != 0 || !strings.Contains(r.stdout, `"state":"complete"`) { // or the groups have come back meanwhile
		return r.err()
	}
	for _, key := range keys {
		t.site.destroyed.Revoke(key)
	}
	serving := slices.DeleteFunc(destroyed, func(n *node) bool {
		since := model.Moment(n.upSince.Load())
		return since == 0 || since > planned || n.faulty()
	})
	if len(serving) > 1 { // operators may overrule f nodes
		return model.Durability.Violated("the printed command %v has given up the nodes %v, which served all the time", step, serving)
	}
	return nil
}

// recoverQuorum runs a printed command that builds a new cluster, first without --yes to learn what may be lost.
func (t *turn) recoverQuorum(ctx context.Context, step []string) (dir string, _ error) {
	var report struct {
		Complete bool
		AtRisk   []string `json:"keyspaces_at_risk"`
	}
	dryRun := t.tagma(ctx, slices.DeleteFunc(slices.Clone(step), func(word string) bool { return word == "--yes" })...)
	err := json.Unmarshal([]byte(dryRun.stdout), &report)
	withheld := t.site.suspect.faulty() && slices.Contains(step, launch.NodeDir(t.site.dir, t.site.suspect.ID))
	if !report.Complete || withheld {
		all := withheld || len(report.AtRisk) == 0 || slices.Contains(step, "--accept-empty")
		t.announceLoss(func(d *apps.Dataset) bool { return all || namedIn(d, report.AtRisk) })(model.Done)
	}
	dir = flagValue(step, "--dir")
	if err = cmp.Or(t.create(ctx, dir, append(slices.Clip(step), "--spare-keys")...), dryRun.err(), err); err != nil {
		return "", model.WayBack.Violated("the step that `tagma recover` has printed fails: %v", err)
	}
	return dir, nil
}

func (t *turn) auditNodes(ctx context.Context) error {
	called := model.Now()
	nodes, err := t.listNodes(ctx)
	for _, n := range nodes {
		if n.State == "active" && !n.Down {
			err = errors.Join(err, t.site.destroyed.CheckUse(n.Key, called, "a node key that was declared destroyed is active"))
		}
	}
	return err
}
