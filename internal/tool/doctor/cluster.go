package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/machine"
)

// nodesWhere returns one matching replica of each node that has any, by ascending node ID.
func (e *examination) nodesWhere(match func(health.Replica) bool) []health.Replica {
	byNode := map[int]health.Replica{}
	for _, g := range e.Status.Groups {
		for _, r := range g.Replicas {
			if match(r) && !g.Condemned && !e.Status.Lied(r.ID) { // a condemned group has stopped on purpose
				byNode[r.ID] = r
			}
		}
	}
	return slices.SortedFunc(maps.Values(byNode), func(a, b health.Replica) int { return a.ID - b.ID })
}

func idsOf(replicas []health.Replica) (ids []int) {
	for _, r := range replicas {
		ids = append(ids, r.ID)
	}
	return ids
}

func (e *examination) replicas() string {
	healthy, diverged := 0, []int{}
	var degraded, unknown, unconfirmed, lost, stalled []health.Group
	for _, g := range e.Status.Groups {
		switch {
		case g.Condemned:
			e.found(Problem, e.command("recover"), "group %d is condemned, and has not been replaced yet", g.Group)
		case g.Healthy:
			healthy++
		case g.State == health.GroupDiverged:
			diverged = append(diverged, idsOf(g.Replicas)...)
			e.found(Problem, g.CompareCommand()+"  # once its nodes are stopped, this shows the first row that differs; then "+health.DivergenceRemedy,
				"group %d does not serve, because %s; %s", g.Group, control.StatesDiffer, g.DivergenceCause())
		case g.State == health.GroupUnknown:
			unknown = append(unknown, g)
		case g.Unconfirmed:
			unconfirmed = append(unconfirmed, g)
		case g.Available() < g.Quorum:
			lost = append(lost, g)
		case !g.Serving() || !slices.ContainsFunc(g.Replicas, func(r health.Replica) bool { return r.Verdict == health.OK || r.Verdict == health.Slow }):
			stalled = append(stalled, g)
		default:
			degraded = append(degraded, g)
		}
	}
	if unknown != nil {
		e.found(Note, "tagma doctor --dir OPERATOR-DIR  # on a host that reaches all nodes", "group %d could not be examined, because this command cannot ask enough of its nodes%s", unknown[0].Group, likewise(unknown))
	}
	if unconfirmed != nil {
		e.found(Problem, e.command("doctor")+"  # on another host, to tell an outage from trouble with this one; then see "+health.UnconfirmedSteps,
			"group %d has no quorum as seen from this host, which reaches too few of its nodes to be sure%s", unconfirmed[0].Group, likewise(unconfirmed))
	}
	if lost != nil {
		e.found(Problem, e.startNode()+"  # for each node that is down; if their data is lost, follow "+e.command("recover"),
			"group %d has no quorum: %d of %d replicas are available and %d are needed%s", lost[0].Group, lost[0].Available(), lost[0].N, lost[0].Quorum, likewise(lost))
	}
	if stalled != nil {
		e.found(Problem, e.command("status --group %d", stalled[0].Group), "group %d is reachable but does not answer operations%s", stalled[0].Group, likewise(stalled))
	}
	e.damage()
	if len(degraded) > 0 { // a note, because the other findings count the causes
		weakest := slices.MinFunc(degraded, func(a, b health.Group) int { return a.CanLose - b.CanLose })
		e.found(Note, e.command("status"), "%d of %d groups serve with replicas or links that are not ok; group %d can lose %d more", len(degraded), len(e.Status.Groups), weakest.Group, weakest.CanLose)
	}
	e.liars()
	cutOff := e.cutOff()
	for _, r := range e.nodesWhere(func(r health.Replica) bool {
		explained := slices.Contains(cutOff, r.ID) || r.Damaged() || r.Verdict == health.Diverged && slices.Contains(diverged, r.ID) || e.Vitals[r.ID] != nil && e.Vitals[r.ID].DiskFull
		return (r.Verdict == health.Slow || r.Verdict == health.Repairing || r.Verdict == health.Diverged) && !explained
	}) {
		e.found(Note, e.command("status")+"  # to see whether it recovers", "node %d is %s: %s", r.ID, r.Verdict, r.Reason)
	}
	return fmt.Sprintf("%d of %d groups are healthy", healthy, len(e.Status.Groups))
}

// likewise returns a clause that counts the groups after the first, or "".
func likewise(groups []health.Group) string {
	if len(groups) == 1 {
		return ""
	}
	return fmt.Sprintf("; the same holds for %d more of the groups", len(groups)-1)
}

// upgrade returns the dry run, because an upgrade cannot be undone.
func (e *examination) upgrade() string {
	return e.command("upgrade") + "  # changes nothing; with --yes it upgrades, which cannot be undone"
}

const rollingRestart = "systemctl restart 'tagma-node*'  # on one host at a time, while tagma status says that every group can lose a node"

// machineVersions finds nodes that hold up an upgrade of the machine, and a version that all have but that is not enabled.
func (e *examination) machineVersions() {
	lacking := e.nodesWhere(func(r health.Replica) bool {
		return e.PendingMachine != 0 && r.MachineVersions.Valid() && !r.MachineVersions.Has(e.PendingMachine)
	})
	if len(lacking) > 0 {
		e.found(Problem, rollingRestart+"; first install a program that has it", "the upgrade to machine version %d waits for a program with that version on %s",
			e.PendingMachine, health.NodeList(idsOf(lacking)))
	}
	active, common := 0, machine.MaxVersion
	for _, g := range e.Status.Groups {
		active = max(active, g.MachineVersion)
	}
	for _, r := range e.nodesWhere(func(health.Replica) bool { return true }) {
		common = min(common, r.MachineVersions.Newest)
	}
	if active > 0 && active < common && e.PendingMachine == 0 {
		e.found(Problem, e.command("upgrade")+"  # changes nothing; with --machine it upgrades, which cannot be undone",
			"the cluster runs machine version %d, and its nodes support version %d", active, common)
	}
}

func (e *examination) versions() string {
	active, newest := 0, client.NewestProtocol()
	for _, g := range e.Status.Groups {
		active = max(active, g.Protocol)
	}
	outdated := e.nodesWhere(func(r health.Replica) bool { return r.Supported > 0 && r.Supported < newest })
	if len(outdated) > 0 {
		oldest := slices.MinFunc(outdated, func(a, b health.Replica) int { return a.Supported - b.Supported })
		e.found(Problem, rollingRestart+"; first install this release", "this release has protocol %d, which is not supported by %s; node %d supports only protocol %d",
			newest, health.NodeList(idsOf(outdated)), oldest.ID, oldest.Supported)
	}
	if active > 0 && active < newest && len(outdated) == 0 {
		e.found(Problem, e.upgrade(), "the cluster runs protocol %d, and its nodes support protocol %d", active, newest)
	}
	e.machineVersions()
	byBuild := map[string][]int{}
	for id, v := range e.eachVitals {
		byBuild[v.Build] = append(byBuild[v.Build], id)
	}
	var builds []string
	for _, build := range slices.Sorted(maps.Keys(byBuild)) {
		builds = append(builds, fmt.Sprintf("%q on nodes %v", build, byBuild[build]))
	}
	if len(builds) > 1 && len(outdated) == 0 {
		e.found(Problem, rollingRestart+"; first install the same release on all", "nodes run different builds: %s", strings.Join(builds, ", "))
	}
	if active == 0 {
		return notChecked
	}
	return fmt.Sprintf("protocol %d is in force", active)
}

// keyAge never suggests a replacement, which would stop a node that works.
func (e *examination) keyAge() string {
	var oldest time.Duration
	var old []int
	for _, r := range e.nodesWhere(func(health.Replica) bool { return true }) {
		since, _ := time.Parse(time.RFC3339, r.KeySince) // written by package health
		age := e.Time.Sub(since)
		if oldest = max(oldest, age); age > e.limits.KeyAge {
			old = append(old, r.ID)
		}
	}
	if old != nil {
		fix := e.command("node add --address HOST:PORT") + "  # keys cannot rotate here, so start a new node and then remove an old one, which first hands over its replicas"
		if e.Renewal && e.Status.Groups[0].F > 0 {
			fix = e.setOption("renew", "168h")
		}
		e.found(Problem, fix, "the key of %s is up to %.0f days old", health.NodeList(old), oldest.Hours()/24)
	}
	return fmt.Sprintf("the oldest node key is %.0f days old", oldest.Hours()/24)
}

func (e *examination) history() string {
	if e.Vitals.CustomMachine() {
		return "does not apply to a custom state machine"
	}
	if e.NoClientKey {
		e.found(Note, "tagma doctor --dir CLIENT-DIR", "the keys of operators and nodes cannot read revisions")
		return "not checked: it needs a client key"
	}
	var longest int64
	var unchecked []History
	for _, h := range e.Histories {
		retained := h.retained()
		if longest = max(longest, retained); h.Error != "" {
			unchecked = append(unchecked, h)
		} else if retained > e.limits.Revisions && !h.Automatic && !h.Permanent {
			e.found(Problem, e.command("compaction %d --keyspace=%s", h.Revision-e.limits.Revisions/10, shell.Word(h.Name))+"  # deletes older revisions",
				"%s has %d uncompacted revisions", health.DescribeKeyspace(h.Name), retained)
		}
	}
	if unchecked != nil {
		e.found(Note, e.command("doctor --user root")+"  # if it needs a login", "%s was not checked: %s (%d such keyspaces in all)",
			health.DescribeKeyspace(unchecked[0].Name), unchecked[0].Error, len(unchecked))
	}
	if !e.AllKeyspaces {
		e.found(Note, e.command("keyspace ls"), "keyspaces may be missing: the check covers the %d largest, and needs a quorum", maxKeyspaces)
	}
	return fmt.Sprintf("keyspaces checked: %d; most uncompacted revisions: %d", len(e.Histories), longest)
}
