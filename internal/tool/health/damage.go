package health

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// Damaged reports whether the replica says that its store is damaged.
func (r Replica) Damaged() bool { return r.Cause == StoreDamaged || r.Cause == ItemsLost }

// Loss describes the items that are damaged at every replica, or returns "". A replica also lacks an
// item that its peers have only overwritten, so its word counts only if the group has stopped and
// a quorum says the same. The description is the most common one.
func (g Group) Loss() (loss string) {
	reports, total := map[string]int{}, 0
	for _, r := range g.Replicas {
		if r.Cause == ItemsLost {
			items := strings.TrimPrefix(r.Reason, control.ItemsLost)
			total++
			reports[items]++
			if reports[items] > reports[loss] {
				loss = items
			}
		}
	}
	if !g.Lost() || total < g.Quorum {
		return ""
	}
	return loss
}

// ListLossCommand returns the dry run that lists what the group's members have lost. It is safe to paste.
func (g Group) ListLossCommand() string { return g.rebuildCommand("--accept-damage") }

// rebuildCommand returns the dry run of a rebuild from the directories of the group's members.
func (g Group) rebuildCommand(flags ...string) string {
	words := append([]string{"tagma", "recover", "quorum"}, flags...)
	for _, r := range g.Replicas {
		words = append(words, "--from", fmt.Sprintf("node-%d", r.ID))
	}
	return shell.Line(words...)
}

// lostKeys matches the count of lost items in a replica's state, and then the keys that it names.
var lostKeys = regexp.MustCompile(`(?s)(` + regexp.QuoteMeta(control.ItemsLost) + `\d+ of its (?:rows|tree nodes)).*`)

// HideKeys removes the keys of lost items, for a reader who may see the cluster but not its data.
// A report has no other stored key.
func (r *Report) HideKeys() {
	for i := range r.Groups {
		g := &r.Groups[i]
		named := g.Loss()
		for seat := range g.Replicas {
			g.Replicas[seat].Reason = lostKeys.ReplaceAllString(g.Replicas[seat].Reason, "$1")
		}
		if named != "" {
			g.Advice = strings.Replace(g.Advice, named, g.Loss(), 1)
		}
	}
}

// adviseOnDamage returns the next step for a group with damaged stores, or "".
func adviseOnDamage(g Group) string {
	if loss := g.Loss(); loss != "" {
		return fmt.Sprintf("the group has lost %s: they are damaged at every replica, and it executes nothing without them; "+
			"stop all nodes, copy each one's directory to this host as node-ID, and there run `%s` with a --from for every node of the cluster; "+
			"it changes nothing, lists what is lost, and prints the command that keeps the rest; or restore a backup with `tagma restore`", loss, g.ListLossCommand())
	}
	var nodes, unavailable []int
	for _, r := range g.Replicas {
		if r.Damaged() {
			nodes = append(nodes, r.ID)
		} else if r.Unavailable() {
			unavailable = append(unavailable, r.ID)
		}
	}
	if nodes == nil {
		return ""
	}
	if unavailable != nil { // no replica reports a loss until all its peers have answered
		return fmt.Sprintf("the stores of nodes %v are damaged, and nodes %v, which are unavailable, may have the only intact copies; start those, and delete nothing; "+
			"if they cannot run and the repair does not end, stop all nodes, copy each one's directory to this host as node-ID, "+
			"and there run `%s` with a --from for every directory that is left", nodes, unavailable, g.rebuildCommand())
	}
	return fmt.Sprintf("the stores of nodes %v are damaged, and are being repaired from their peers; keep all nodes running, delete nothing, and check those disks", nodes)
}

// adviseOnOnlyCopy continues the advice for a group that is down. A replica without peers stops at damage, and cannot report it.
func adviseOnOnlyCopy(g Group) string {
	if g.N > 1 {
		return ""
	}
	return fmt.Sprintf("; after \"data corruption detected\", `%s` lists what is lost, and prints the command that keeps the rest", g.ListLossCommand())
}
