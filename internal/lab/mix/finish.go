package mix

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/doctor"
)

// nodeBound is what a node may hold after a run, whose data takes a few MiB unless its preset has
// more. The memory is the default budget.
func (r *run) nodeBound() model.Usage {
	keys := int64(len(r.records) + r.accountCount) // each gets 4 KiB, for its history and for the copies of restores
	return model.Usage{MemoryMiB: 1024, DiskMiB: 320 + keys>>8, OpenFiles: 512, Sockets: 8 * int64(max(r.nodes(), founders))}
}

// speedChecks are those of `tagma doctor` whose findings depend on the machine.
var speedChecks = []string{"clock skew", "sync time", "links", "cpu"}

// dryRunRemark follows a step that cannot be undone, such as an upgrade. The doctor prints only its dry run.
const dryRunRemark = "# changes nothing; with --yes "

// finish runs after all faults. It requires a way back to a healthy cluster, and audits that.
func (t *turn) finish(ctx context.Context, callers *applications) error {
	require := func(rule model.Rule, what string, try step) error {
		return t.Patience.Require(ctx, rule, what, func() error { return try(ctx) })
	}
	callers.stop()
	if t.steadyLiar {
		t.note("audit", errors.Join(t.unmaskLiar(ctx), t.site.suspect.restart(nil)))
	}
	if err := require(model.WayBack, "following the doctor", t.consultDoctor); err != nil {
		return err
	}
	if t.runsQueue() {
		return t.finishQueues(ctx)
	}
	if err := require(model.WayBack, "writing after a clean doctor", t.resume); err != nil {
		return err
	}
	t.apps.Conclude(ctx)
	if t.has(apps.Tenant) {
		t.note(apps.Tenant, require(model.Bystanders, "bounding the work of a hostile tenant", t.judgeTenant))
	}
	for _, audit := range []step{t.auditClients, t.auditUsers, t.auditNodes, t.auditConvictions} {
		t.note("audit", require(model.WayBack, "listing rights", audit))
	}
	t.note("audit", require(model.WayBack, "restoring the newest backup", t.restoreNewest))
	t.note("audit", require(model.Leaks, "the check for leaks", t.findLeaks))
	return nil
}

// consultDoctor takes the step that `tagma doctor` prints for each problem, and returns the problems.
func (t *turn) consultDoctor(ctx context.Context) (problems error) {
	problems = t.startSpares(ctx)
	if len(t.site.stopped()) > 0 { // a convicted node stops with its last seat
		t.note("audit", t.endConvictions(ctx))
	}
	for _, n := range t.site.stopped() {
		problems = errors.Join(problems, fmt.Errorf("node %v does not run", n), t.revive(ctx, n))
	}
	if problems != nil && !t.site.recovered.Load() {
		return problems
	}
	var report doctor.Report
	r := t.tagma(ctx, "doctor", "--min-free-percent", "0")
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil {
		return errors.Join(problems, r.err(), err)
	}
	for _, check := range report.Checks {
		for _, f := range check.Findings {
			if f.Severity == doctor.Problem && !slices.Contains(speedChecks, check.Name) {
				problems = errors.Join(problems, fmt.Errorf("%s (%s)", f.Text, f.Fix), t.applyFix(ctx, f))
			}
		}
	}
	return problems
}

// revive starts a node, or replaces it if it is lost or its last words ask for that.
func (t *turn) revive(ctx context.Context, n *node) error {
	if n.gone() {
		return t.replace(ctx, n)
	}
	line, _ := n.exited()
	return errors.Join(errors.New(line), n.restart(nil))
}

func (t *turn) applyFix(ctx context.Context, f doctor.Finding) error {
	if strings.Contains(f.Text, "`tagma restore`") {
		return t.repeatRestore(ctx, f.Text)
	}
	if strings.Contains(f.Fix, "tagma recover") {
		return t.recoverGroups(ctx)
	}
	if strings.Contains(f.Text, "is convicted of lying") { // the printed step may add or remove a node, and a run keeps its nodes
		return t.endConvictions(ctx)
	}
	step := printedStep(f.Fix)
	if len(step) == 0 || onlyLooks(step) {
		return nil
	}
	for _, n := range t.site.all() {
		if nodeToReplace(step) != n.String() {
			continue
		}
		if !n.faulty() && (strings.Contains(f.Text, "lying") || strings.Contains(f.Text, "has lied")) {
			return model.Bystanders.Violated("the doctor accuses a correct node: %s", f.Text)
		}
		return t.replace(ctx, n)
	}
	if err := t.tagma(ctx, step...).err(); err != nil || !strings.Contains(f.Fix, dryRunRemark) {
		return err
	}
	return t.tagma(ctx, append(step, "--yes")...).err()
}

// nodeToReplace returns the ID of the node that a fix of the doctor leads to replacing, or "".
// For a lying node, the printed step only exports the evidence, which a run does not keep.
func nodeToReplace(step []string) string {
	if id, lying := strings.CutPrefix(flagValue(step, "export"), "incident-node-"); lying {
		return id
	}
	return flagValue(step, "replace")
}

// resume lifts the limits that an operator has walked away from, and writes to all data.
func (t *turn) resume(ctx context.Context) error {
	c, err := query[struct{ Settings map[string]string }](ctx, t, "config", "ls")
	for name, value := range map[string]string{"keyspace-quota": "0", bankQuota: "0", shopQuota: "0", "shard-bytes": noShardLimit, "login-ttl": "0"} {
		if err == nil && cmp.Or(c.Settings[name], "0") != value {
			err = t.set(ctx, name, value)
		}
	}
	return cmp.Or(err, t.apps.WriteAll(ctx))
}

// restoreNewest restores each dataset from the newest backup that has not warned about it.
func (t *turn) restoreNewest(ctx context.Context) error {
	for _, d := range t.apps.Datasets() {
		usable := slices.DeleteFunc(t.backups.kept(t.Dir), func(b backup) bool { return strings.Contains(b.output, d.Name) })
		if len(usable) == 0 {
			return model.WayBack.Violated("no backup of %s is left", d.Name)
		}
		if err := t.restore(ctx, d, usable[len(usable)-1]); err != nil {
			return err
		}
	}
	return nil
}

func (t *turn) findLeaks(ctx context.Context) error {
	all, err := query[keyspaces](ctx, t, "keyspace", "ls")
	for _, k := range all.Keyspaces {
		if k.Deleting || k.Restoring {
			err = errors.Join(err, fmt.Errorf("keyspace %s is still being deleted or restored", k.Name))
		}
	}
	if r := t.tagma(ctx, "doctor", "--min-free-percent", "0"); !strings.Contains(r.stdout, `"no transaction holds a lock"`) {
		err = errors.Join(err, errors.New("the doctor does not confirm that all locks of transactions have ended"))
	}
	for _, n := range t.site.all() {
		usage, unknown := n.usage()
		t.log.Printf("node %v holds %+v", n, usage)
		if wrong := cmp.Or(unknown, usage.Within(t.nodeBound())); wrong != nil {
			err = errors.Join(err, fmt.Errorf("node %v: %w", n, wrong))
		}
	}
	return err
}

func (n *node) usage() (u model.Usage, _ error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	var stored, mapped, resident int64
	for _, size := range testbed.FilesIn(n.Dir) {
		stored += size
	}
	u.DiskMiB = stored >> 20
	if !n.Up() {
		return u, nil
	}
	files, noFiles := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Run.Pid()))
	for _, f := range files {
		if target, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", n.Run.Pid(), f.Name())); strings.HasPrefix(target, "socket:") { // or it has been closed
			u.Sockets++
		}
	}
	pages, noPages := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.Run.Pid()))
	_, err := fmt.Sscan(string(pages), &mapped, &resident)
	u.OpenFiles, u.MemoryMiB = int64(len(files)), resident*int64(os.Getpagesize())>>20
	return u, cmp.Or(noFiles, noPages, err)
}
