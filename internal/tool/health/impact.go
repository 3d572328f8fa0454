package health

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// forecastTime bounds the run of the planner on a model of the cluster.
const forecastTime = 10 * time.Second

// Impact is what an operator command does to fault tolerance, in sentences. It is
// empty for a command that cannot change it.
type Impact struct {
	Effects  []string `json:"effects"`
	Warnings []string `json:"warnings"` // ways in which the cluster gets weaker, or its users are interrupted
}

func (i *Impact) effect(format string, args ...any) {
	i.Effects = append(i.Effects, fmt.Sprintf(format, args...))
}

func (i *Impact) warn(format string, args ...any) {
	i.Warnings = append(i.Warnings, fmt.Sprintf(format, args...))
}

// Rebuild compares a cluster with the one that a restore or a recovery founds.
func (i *Impact) Rebuild(before *directory.Snapshot, x *directory.Rebuild) {
	i.compareGroups(membersOf(before, before.LiveGroups()...), rebuiltMembers(x))
	for _, n := range before.Nodes {
		id := slices.IndexFunc(x.Nodes, func(kept directory.Identity) bool { return kept.Address == n.Address })
		if id >= 0 && before.Convicted(n.ID) {
			i.warn("Node %d at %s is convicted of lying. The new cluster has a node at that address, which pardons it.", n.ID, n.Address)
		}
		if !n.Eligible && n.State != directory.Removed && slices.ContainsFunc(x.Groups, func(g directory.FoundingGroup) bool { return g.ID == 0 && slices.Contains(g.Nodes, id) }) {
			i.warn("Node %d at %s was kept out of group 0. In the new cluster, the node at that address is a member of it.", n.ID, n.Address)
		}
	}
	i.CompareOperators(before.Head, &directory.Head{Operators: x.Operators, Threshold: x.Threshold})
}

// HandOver compares a group with the one that takes over keyspaces from it.
func (i *Impact) HandOver(p Preview, from, to uint64) {
	i.compareGroups(membersOf(p.Before, p.Before.Group(from)), membersOf(p.After, p.After.Group(to)))
}

// CompareSettings describes a change of the settings that bear on placement or end logins.
func (i *Impact) CompareSettings(ctx context.Context, before, after *directory.Snapshot) {
	i.comparePermanent(before.Policy.Permanent, after.Policy.Permanent)
	if was, is := before.Policy.Settings, after.Policy.Settings; is.Rebalance > was.Rebalance || is.Tolerance != was.Tolerance {
		i.Forecast(ctx, before, after)
	} else if is.Rebalance < was.Rebalance {
		i.effect("Replicas are no longer spread over organisations and zones automatically.")
	} else if is.EvictAfter != was.EvictAfter {
		i.effect("A node that is down counts as a fault of its groups for %v before its replicas are rebuilt (now %v).", millis(is.EvictAfter), millis(was.EvictAfter))
	} else if before.Policy.ShortensLogins(after.Policy.Logins.TTLMillis) {
		i.warn("All logins end now. Go programs and users of the command line must log in again. A gateway that compacts with --user needs a key with the delegate right.")
	} else if was, is := before.Policy.Logins.SingleUseOnly, after.Policy.Logins.SingleUseOnly; is && !was {
		i.warn("All logins end now. Go programs and users of the command line must log in again.")
	} else if was && !is {
		i.warn("Whoever has a client key can again replay the legacy logins that were made with it.")
	} else if was, is := before.Removals.Enabled, after.Removals.Enabled; is && !was {
		i.effect("Other nodes take over the replicas of a node that is convicted of lying, until an operator has to act; the limit on such nodes is %d.", after.RemovalLimit())
	} else if was && !is {
		i.warn("A node that is convicted of lying keeps its replicas, and counts as a fault of its groups, until an operator acts.")
	}
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// Forecast compares the groups with those that the planner ends with on a model.
func (i *Impact) Forecast(ctx context.Context, before, after *directory.Snapshot) {
	ctx, cancel := context.WithTimeout(ctx, forecastTime)
	defer cancel()
	model := scalesim.From(after, max(time.Now().UnixMilli(), after.Head.HoldUntil))
	if _, err := model.Settle(ctx); err != nil {
		i.warn("The final placement could not be forecast (%s); check it with `tagma doctor` afterwards.", OneLine(err.Error()))
	}
	final, warnings, report := membersOf(model.Snapshot, model.LiveGroups()...), len(i.Warnings), i.effect
	i.compareGroups(membersOf(before, before.LiveGroups()...), final)
	if len(i.Warnings) > warnings {
		report = i.warn
	}
	remedyZones(before, model.Snapshot, final, report)
	stuck := slices.DeleteFunc(model.LiveGroups(), func(g *directory.Group) bool { return len(g.Seats.Nodes) == model.Head.GroupSize })
	if len(stuck) > 0 {
		i.effect("%d groups cannot reach %d replicas while nodes are down (first: group %d).", len(stuck), model.Head.GroupSize, stuck[0].ID)
	}
}

// ReplaceNode describes the replacement of a node.
func (i *Impact) ReplaceNode(ctx context.Context, before, after *directory.Snapshot, x *directory.ReplaceNode) {
	old := before.Node(x.ID)
	if len(old.Groups) == 0 && before.Convicted(x.ID) { // the successor inherits no seat, but the planner may give it some
		started := scalesim.From(after, time.Now().UnixMilli())
		started.Edit(func(d *directory.Directory) { d.SetHealth(x.ID, directory.Up) })
		i.effect("The new node gets replicas only once it runs. The other figures are for that time.")
		i.Forecast(ctx, before, started.Snapshot)
	} else {
		i.compareGroups(membersOf(before, before.LiveGroups()...), membersOf(after, after.LiveGroups()...))
	}
	if old.Organisation != x.With.Organisation {
		i.effect("Node %d passes from organisation %q to %q. The cluster cannot verify that name: check who holds the new key.", x.ID, old.Organisation, x.With.Organisation)
	}
	if old.Zone != x.With.Zone {
		i.effect("Node %d moves from zone %q to %q.", x.ID, old.Zone, x.With.Zone)
	}
	if before.Convicted(x.ID) && !after.Convicted(x.ID) {
		i.effect("The conviction of node %d ends, and it may hold replicas again. The record and its proof stay.", x.ID)
	}
	if len(old.Groups) > 0 && old.Key != x.With.Key {
		i.effect("Until the new node has caught up, it counts as a faulty replica in each of its groups.")
	}
	i.CheckLabels(before, x.With)
}

// CheckLabels warns of new nodes that would escape the counts in a cluster that uses labels.
func (i *Impact) CheckLabels(before *directory.Snapshot, added ...directory.Identity) {
	for _, kind := range labelKinds {
		used := slices.ContainsFunc(before.Nodes, func(n *directory.Node) bool { return n.State != directory.Removed && kind.of(n.Identity) != "" })
		if at := slices.IndexFunc(added, func(n directory.Identity) bool { return kind.of(n) == "" }); used && at >= 0 {
			i.warn("The node at %q names no %s, so it may share one with other replicas unnoticed.", added[at].Address, kind.Name)
		}
	}
}

// CompareOperators describes a change of the operators or their threshold.
func (i *Impact) CompareOperators(before, after *directory.Head) {
	spare := func(h *directory.Head) int { return len(h.Operators) - h.Threshold }
	i.effect("Commands need %d of %d operators (now %d of %d), so %d of the keys may be lost.",
		after.Threshold, len(after.Operators), before.Threshold, len(before.Operators), spare(after))
	switch {
	case after.Threshold < before.Threshold:
		i.warn("The threshold falls from %d to %d: fewer operators can take over the cluster.", before.Threshold, after.Threshold)
	case 2*after.Threshold <= len(after.Operators) && 2*before.Threshold > len(before.Operators):
		i.warn("%d of %d operators, which is no majority, can change everything.", after.Threshold, len(after.Operators))
	}
	if spare(after) == 0 && (spare(before) > 0 || after.Threshold > before.Threshold) {
		i.warn("If one operator key is lost, the cluster can never be changed, restored or recovered.")
	}
}

func (i *Impact) compareGroups(before, after []seating) {
	if len(before) == 0 || len(after) == 0 {
		return
	}
	was, is := smallest(before), smallest(after)
	old := fmt.Sprintf("%d of %d%s", was.F(), was, orStopped(was))
	switch text := fmt.Sprintf("A group tolerates %d faulty of %d replicas%s", is.F(), is, orStopped(is)); {
	case is == was:
		i.effect("%s, as it does now.", text)
	case is.F() < was.F() || is.Outages() < was.Outages():
		i.warn("%s, down from %s.", text, old)
	default:
		i.effect("%s (now %s).", text, old)
	}
	for _, kind := range labelKinds {
		i.compareDomains(kind, before, after)
	}
	if !isTrial(after) {
		i.compareDomains(ByHost, before, after)
	}
}

// orStopped returns a clause for a group that tolerates more stopped replicas than lying ones, or "".
func orStopped(n quorum.Size) string {
	if n.Outages() == n.F() {
		return ""
	}
	return fmt.Sprintf(", or %d stopped", n.Outages())
}

func smallest(groups []seating) quorum.Size {
	return slices.MinFunc(groups, func(a, b seating) int { return len(a.nodes) - len(b.nodes) }).size()
}

// EffectLines returns the effects as lines for an operator.
func (i Impact) EffectLines() (lines []string) {
	for _, text := range i.Effects {
		lines = append(lines, "fault tolerance: "+text)
	}
	return lines
}

// WarningLines returns the warnings as lines for an operator.
func (i Impact) WarningLines() (lines []string) {
	for _, text := range i.Warnings {
		lines = append(lines, "WARNING: "+text)
	}
	return lines
}
