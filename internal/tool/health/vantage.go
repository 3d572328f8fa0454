package health

// A survey sees the cluster from one host, with one key, and with a directory that ages while it
// runs. A group that does not answer may therefore be well, and whoever reads "no quorum" may stop
// it for a recovery. So silence is judged in three steps:
//
//  1. The nodes that answer probe those that do not. A signed answer shows that only this host is cut off.
//  2. If the members that run could form a quorum, the group's state is unknown, and not lost. That
//     takes more than f which this command cannot ask. With fewer, it reaches f+1 others, whose answers
//     would show that the group serves, and liars could hide a loss by turning this command away.
//  3. If the silent members could form one by themselves, nobody has confirmed the loss.
//
// For example, a firewall admits this host only to node 0 of four. Node 0 relays the answers of the
// others, and the state is unknown. If the firewall also parts node 0 from them, it relays nothing, but
// those three may serve without it, and the loss is unconfirmed. Neither report names a recovery.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// relayTime is how long the other nodes get to reach one that this host misses. Every survey waits
// that long beside a node that is really down.
const relayTime = 1500 * time.Millisecond

// UnconfirmedSteps is the section of the manual that leads from an unconfirmed loss to its remedy.
const UnconfirmedSteps = "docs/operating/troubleshoot.md#no-quorum-from-this-host"

// RefusesKey reports whether the node has proven its own key, and has not accepted that of this command.
func (r Replica) RefusesKey() bool { return r.Cause == KeyRefused }

// Unexamined reports whether the node is known to run, although this command could not ask it.
func (r Replica) Unexamined() bool { return r.CutOff || r.Full() || r.RefusesKey() }

// mayBeStarting reports whether nothing listened when this host called, although the node answered
// others a moment later. A firewall that rejects connections looks the same.
func (r Replica) mayBeStarting() bool { return r.CutOff && r.Cause == NotListening }

func (g Group) count(match func(Replica) bool) (n int) {
	for _, r := range g.Replicas {
		if match(r) {
			n++
		}
	}
	return n
}

// RefusesKey reports whether a group could not be examined because of this command's key. Up to f
// refusals may be lies, so they count only if no member accepts the key.
func (g Group) RefusesKey() bool {
	refusing := g.count(Replica.RefusesKey)
	return g.State == GroupUnknown && (refusing > g.F || refusing > 0 && g.Available() == 0)
}

// Lost reports whether a group does not serve, by more than this host's own view.
func (g Group) Lost() bool {
	return g.State == GroupStalled || g.State == GroupDiverged || g.State == GroupNoQuorum && !g.Unconfirmed
}

// findCutOff returns the nodes that have no connection to this host, and answer through others.
func findCutOff(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, groups []Group, timeout time.Duration) (cutOff []int) {
	present, missing := Presence{}, []int{}
	for _, g := range groups {
		for _, r := range g.Replicas {
			switch n := s.Node(r.ID); {
			case n == nil:
			case !r.Absent:
				present[n.Key] = true
			case r.Verdict == Down && !r.Unexamined() && n.DownSince == 0:
				missing = append(missing, r.ID)
			}
		}
	}
	if len(missing) == 0 {
		return nil
	}
	surveyed := *s // the members of other groups have not been asked, so they are not silent
	surveyed.Groups = make([]*directory.Group, len(s.Groups))
	surveyed.Groups[0] = s.Group(0)
	for _, g := range groups {
		surveyed.Groups[g.Group] = s.Group(g.Group)
	}
	nodes := admin.NodeKeys(s)
	relays, silent := Preview{Before: &surveyed}.chooseRelays(present, nodes, missing)
	if len(relays) == 0 {
		return nil
	}
	ctx, cancel := sshagent.WithTimeout(ctx, min(timeout, relayTime))
	defer cancel()
	alive, _ := conn.ProbeThrough(ctx, relays, silent) // a failure is a missing answer
	for _, n := range nodes {
		if alive[n.Key] && slices.Contains(missing, n.ID) {
			cutOff = append(cutOff, n.ID)
		}
	}
	return cutOff
}

// allowForVantage corrects a verdict for the nodes that only this host misses. recordedDown is the
// opinion of group 0.
func (g *Group) allowForVantage(cutOff []int, recordedDown func(node int) bool) {
	for seat, r := range g.Replicas {
		if r.Verdict == Down && r.Absent && slices.Contains(cutOff, r.ID) {
			r.CutOff, r.Verdict, r.Reason = true, Unknown, "it answers other nodes, but this host cannot reach it: "+r.Reason
			g.Replicas[seat] = r
		}
	}
	if g.State != GroupNoQuorum {
		return
	}
	available, unexamined := g.Available(), g.count(Replica.Unexamined)
	mayServeElsewhere := g.count(func(r Replica) bool { return r.Absent && !recordedDown(r.ID) }) >= g.Quorum
	if g.executes || unexamined > g.F && available+unexamined >= g.Quorum || mayServeElsewhere && available == 0 && g.count(Replica.RefusesKey) > 0 {
		g.State = GroupUnknown
		for seat, r := range g.Replicas {
			if r.Verdict == Unknown && !r.CutOff {
				g.Replicas[seat].Reason = "this command reaches too few others to compare their answers"
			}
		}
		return
	}
	g.Unconfirmed = mayServeElsewhere
}

// recordedDown returns whether a directory has a node as down.
func recordedDown(s *directory.Snapshot) func(int) bool {
	return func(id int) bool { return s.Node(id) != nil && s.Node(id).DownSince != 0 }
}

// confirmedDown is recordedDown, unless group 0 has failed to answer. The directory may then be old: the
// node that supplied it may be cut off or lie, and the nodes that it has as down may have returned.
func confirmedDown(s *directory.Snapshot, groups []Group) func(int) bool {
	if slices.ContainsFunc(groups, func(g Group) bool { return g.Group == 0 && !g.executes }) {
		return func(int) bool { return false }
	}
	return recordedDown(s)
}

// excuseEmpty corrects the verdicts on groups that hold no data, and whose replicas have yet to start or
// have been deleted. Those that were retired during the survey are only known from a newer directory.
func excuseEmpty(newest *directory.Snapshot, groups []Group) {
	down := recordedDown(newest)
	for i := range groups {
		g, row := &groups[i], newest.Group(groups[i].Group)
		empty := row == nil || row.ID != 0 && len(row.Ranges) == 0 && !row.Condemned() && (row.Merging || row.Status.Number == 0)
		if !empty || g.Healthy || g.count(func(r Replica) bool { return r.Verdict == Lying || row != nil && down(r.ID) }) > 0 {
			continue
		}
		g.State, g.Healthy, g.CanLose, g.MissingLinks = GroupEmpty, true, g.Outages, nil
		for seat, r := range g.Replicas {
			if r.Verdict != OK {
				r.Verdict, r.Cause, r.Reason, r.Absent = Unknown, OtherCause, "the group holds no data, and is starting or being retired", false
				g.Replicas[seat] = r
			}
		}
	}
}

// adviseOnVantage returns the next step if the trouble may be this command's own, or "".
func adviseOnVantage(g Group) string {
	cutOff := slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.CutOff })
	switch {
	case g.RefusesKey():
		return "the nodes that this host reaches refuse its key, so their health is unknown; the key was revoked or never added: check with `tagma client ls --dir OTHER-DIR`"
	case g.Full():
		return adviceWhenFull
	case g.State == GroupUnknown, cutOff && g.count(func(r Replica) bool { return r.Verdict == Lying || r.Verdict != OK && !r.CutOff }) == 0:
		through := g.Replicas[max(0, slices.IndexFunc(g.Replicas, func(r Replica) bool { return !r.Unavailable() }))].ID
		text := fmt.Sprintf("some nodes run, but this host cannot reach them, so their health is unknown; check this host's firewall, routes and DNS, or run `tagma status --via %d`", through)
		if cutOff && g.count(Replica.mayBeStarting) == g.count(Replica.Unexamined) {
			return "a node may just have started, so run `tagma status` again; if this lasts, " + text
		}
		return text
	case g.Unconfirmed:
		return g.exceptLiars(fmt.Sprintf("%d of %d replicas answer this host, which cannot tell whether the others are down or serve without it; run `tagma status` on another host, "+
			"start the nodes that are down and read their logs; if their data is lost, see %s%s", g.N-g.count(func(r Replica) bool { return r.Absent }), g.N, UnconfirmedSteps, adviseOnOnlyCopy(g)))
	}
	return ""
}
