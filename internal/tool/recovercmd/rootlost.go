package recovercmd

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/tool/hostcmd"
)

// rootLost says what a new cluster would lose, and names the command that builds it.
func (r *repair) rootLost(ctx context.Context, s *directory.Snapshot, a health.Attendance) error {
	root, dirs := s.Group(0), r.findSurvivors(s)
	home := dirs.home
	var left []int
	for _, n := range s.Nodes {
		if len(n.Groups) > 0 && !n.Destroyed() && !slices.Contains(r.excluded(), n.ID) && (a.Presence[n.Key] || dirs.byNode[n.ID] != "") {
			left = append(left, n.ID)
		}
	}
	up, quorum := a.Of(root.Seats), root.Seats.Size().Quorum()
	cause := fmt.Sprintf("group 0, which keeps the directory, has lost its quorum: %d of its %d members answer, and %d are needed%s", len(up), len(root.Seats.Nodes), quorum, a.CutOff())
	if !slices.Contains(slices.Collect(maps.Values(a.Presence)), true) {
		cause += "; no node answers at all, so first rule out that they run and this host cannot reach them"
	}
	if stopped := within(without(unreplaced(s, root, a.Presence), up), left); len(up)+len(stopped) >= quorum { // which `recover quorum` refuses
		start := fmt.Sprintf("a quorum still has its logs, so the group needs no recovery: start %s, or name those that cannot start with --destroyed", nodeList(stopped))
		if r.acts() {
			return advice.Refuse(start, "%s", cause)
		}
		r.report.Groups = r.surveyStopped(ctx, s, a.Presence, left)
		if len(up) > 0 {
			start += "\nOnce all nodes are stopped, this changes nothing and says what a new cluster without those would lose:\n  " +
				shell.Line(append(r.quorumFrom(dirs, without(left, stopped)), r.faultyFlag()...)...)
		}
		return r.tell("root_lost", "%s\n%s", cause, start)
	}
	r.report.Groups = r.surveyStopped(ctx, s, a.Presence, left)
	x := r.report.Groups[0]
	// A person is shown the dry run, because only they know whether the new cluster needs other addresses.
	dryRun, operator := r.dryRun(dirs, left), r.options.Keys.OperatorDir()
	r.report.Next = shell.Line(slices.Concat(dryRun, creationFlags(operator, files.SuccessorDir(home, operator, "recovered"), s.Head.Threshold, r.options.Propose))...)
	if filepath.Clean(operator) != filepath.Join(home, "operator") { // the dry run passes it on to the command that it prints
		dryRun = append(dryRun, "--operator", operator)
	}
	if r.acts() {
		return advice.Refuse(fmt.Sprintf("start %s if you can; otherwise stop all nodes, bring their directories here, and begin with the dry run `%s`", nodeList(x.Missing), shell.Line(dryRun...)), "%s", cause)
	}
	text := cause + "\n" + x.rows(rootLossText)
	for _, g := range r.report.Groups[1:] {
		text += fmt.Sprintf("group %d has too few survivors (%s)\n%s", g.Group, nodeList(g.Nodes), g.rows(rootLossText))
	}
	return r.tell("root_lost", "%sThis counts the running nodes, and the directories in %s that have a log:\n%s"+
		"Start the missing nodes if you can. Otherwise the whole cluster must be rebuilt, as disaster-recovery.md in the manual describes.\n%s",
		text, home, nodeFates(s, dirs, left), r.fetchSteps(s, dirs, within(left, runningNodes(s, a.Presence)), shell.Line(dryRun...)))
}

// excluded returns the nodes that the flags keep from counting as survivors.
func (r *repair) excluded() []int {
	return slices.Concat(r.given.Destroyed, r.without, r.options.Faulty)
}

// findSurvivors searches the directory of the cluster.
func (r *repair) findSurvivors(s *directory.Snapshot) survivorDirs {
	home := filepath.Clean(r.options.Keys.Dir)
	if files.HasKey(home) { // that of one identity
		home = filepath.Dir(home)
	}
	return findSurvivors(home, r.conn.Genesis(), s, r.excluded())
}

func runningNodes(s *directory.Snapshot, present health.Presence) (ids []int) {
	for _, n := range s.Nodes {
		if present[n.Key] {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// fetchSteps says how to bring the directories of the running survivors here, and ends with the dry run.
// It never logs in to the host of a convicted node, which an intruder may control.
func (r *repair) fetchSteps(s *directory.Snapshot, dirs survivorDirs, running []int, dryRun string) string {
	const purpose = "says what can be lost,\nand prints the command that builds the new cluster"
	var nodes []hostcmd.Node
	convicted, stale, addresses := "", "", addressesOf(s)
	for _, id := range running {
		n := hostcmd.Node{Dir: dirs.of(id), Address: s.Node(id).Address}
		n.Shares = hostcmd.SharesHost(n.Address, addresses)
		if s.Convicted(id) {
			convicted += fmt.Sprintf("Node %d is convicted of lying, so do not log in to its host. First power it off, and copy the directory from its disk to %s.\n", id, n.Dir)
			continue
		}
		if founding.CheckUnused(n.Dir) != nil {
			stale += fmt.Sprintf("First move %s aside, because node %d has run since that copy was made.\n", n.Dir, id)
		}
		nodes = append(nodes, n)
	}
	if commands := hostcmd.Fetch(nodes); commands != nil && !slices.ContainsFunc(nodes, func(n hostcmd.Node) bool { return needsCare(s, n) }) {
		return convicted + stale + "If the nodes run under the package's service, these commands stop the survivors and copy their directories to this host.\n" +
			"Otherwise do that by hand, and run only the last one. It is a dry run that " + purpose + ":\n" + hostcmd.Script(append(commands, dryRun)...)
	}
	return convicted + "Stop all nodes, bring every surviving node's directory to this host, and run this dry run. It " + purpose + ":\n" + hostcmd.Script(dryRun)
}

// addressesOf returns those of the nodes that have not been removed.
func addressesOf(s *directory.Snapshot) (addresses []string) {
	for _, n := range s.Nodes {
		if n.State != directory.Removed {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

// needsCare reports whether no command may be printed for a node, because of another on its host. That
// one is convicted, or the node has no unit of its own, so that the service may run either.
func needsCare(s *directory.Snapshot, n hostcmd.Node) bool {
	return slices.ContainsFunc(s.Nodes, func(other *directory.Node) bool {
		isBeside := other.State != directory.Removed && other.Address != n.Address && hostcmd.Host(other.Address) == hostcmd.Host(n.Address)
		return isBeside && (!n.Shares || s.Convicted(other.ID))
	})
}

// nodeFates gives the address of each member of a group, and for a survivor the place where the
// printed command expects its directory. It also says why any other directory does not count.
func nodeFates(s *directory.Snapshot, dirs survivorDirs, left []int) (text string) {
	for _, n := range s.Nodes {
		if slices.Contains(left, n.ID) {
			text += fmt.Sprintf("  node %d at %s survives; its directory belongs in %s\n", n.ID, n.Address, dirs.of(n.ID))
		} else if len(n.Groups) > 0 {
			text += fmt.Sprintf("  node %d at %s counts as lost\n", n.ID, n.Address)
		}
	}
	return text + dirs.remarks()
}

// unreplaced returns the members that still have the key of their seat. A node that was given
// another may have nothing of the group.
func unreplaced(s *directory.Snapshot, g *directory.Group, present health.Presence) (ids []int) {
	for seat, id := range g.Seats.Nodes {
		if key := g.Seats.Members.Nodes[seat].Key; present[key] || s.Node(id).Key == key {
			ids = append(ids, id)
		}
	}
	return ids
}

// surveyStopped describes group 0 and, unless that is lost entirely, each other group that can lose
// writes if only these nodes are left.
func (r *repair) surveyStopped(ctx context.Context, s *directory.Snapshot, present health.Presence, left []int) (plans []groupPlan) {
	var groups []*directory.Group
	for _, g := range s.LiveGroups() {
		x := planOf(s, g, without(g.Seats.Nodes, present.Of(g.Seats)), within(unreplaced(s, g, present), left))
		if g.ID == 0 || x.Loss != lossNone && plans[0].Loss != lossAll {
			groups, plans = append(groups, g), append(plans, x)
		}
	}
	for i, h := range r.holdings(ctx, s, groups) {
		plans[i].Holds = h
	}
	return plans
}

// quorumFrom returns the words of a dry run on the directories of some nodes, and of those that joined later.
func (r *repair) quorumFrom(dirs survivorDirs, nodes []int) []string {
	words := []string{r.Name, "recover", "quorum"}
	for _, id := range nodes {
		words = append(words, "--from", dirs.of(id))
	}
	for _, dir := range dirs.later {
		words = append(words, "--from", dir)
	}
	return words
}

// dryRun returns the words of the command that says what a new cluster from these directories would lose.
func (r *repair) dryRun(dirs survivorDirs, left []int) []string {
	words := r.quorumFrom(dirs, left)
	if at := slices.IndexFunc(r.report.Groups, func(g groupPlan) bool { return g.Loss == lossAll }); at == 0 && len(dirs.later) == 0 {
		words = append(words, "--from", "NODE-DIR")
	} else if at > 0 {
		words = append(words, "--accept-empty")
	}
	return append(words, r.faultyFlag()...)
}
