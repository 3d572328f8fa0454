package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// How firmly a node is known to have lied.
const (
	Convicted = "convicted" // the directory records a proof
	Proven    = "proven"    // this command has verified an item, under keys that are all current
	Attested  = "attested"  // f+1 members of a group say that they verified one while the key was current
	Alleged   = "alleged"   // others hold one that cannot be verified any more, so either they or the accused are faulty
)

// Liar is a node that is accused of lying, and that no operator has dealt with yet.
type Liar struct {
	Node      int       `json:"node"`
	Standing  string    `json:"standing"`
	Kind      string    `json:"kind"`
	Group     uint64    `json:"group"` // in which it lied
	Since     time.Time `json:"since"`
	Witnesses []int     `json:"witnesses"` // nodes that keep evidence against it
	Seats     int       `json:"seats"`     // groups that it still belongs to
	Reason    string    `json:"reason"`
	Advice    string    `json:"advice"` // the next step

	Removal  string `json:"removal,omitempty"`  // of a convicted node, as Node.Removal
	Progress string `json:"progress,omitempty"` // the same for people
}

// Certain reports whether the node itself is known to be faulty.
func (l Liar) Certain() bool { return l.Standing != Alleged }

// String describes the node in one line.
func (l Liar) String() string {
	if l.Standing == Convicted {
		return fmt.Sprintf("node %d is convicted of lying in group %d (%s); %s", l.Node, l.Group, l.Kind, l.Progress)
	}
	if !l.Certain() {
		return fmt.Sprintf("node %d may have lied in group %d: %s", l.Node, l.Group, l.Reason)
	}
	return fmt.Sprintf("node %d has lied in group %d: %s", l.Node, l.Group, l.Reason)
}

// Lied reports whether a node is known to have lied, whether or not it has a seat.
func (r Report) Lied(id int) bool {
	lying := func(g Group) bool {
		return slices.ContainsFunc(g.Replicas, func(x Replica) bool { return x.ID == id && x.Verdict == Lying })
	}
	return slices.ContainsFunc(r.Liars, func(l Liar) bool { return l.Node == id && l.Certain() }) || slices.ContainsFunc(r.Groups, lying)
}

// liarsOf returns the convicted and the accused, by ascending node.
func liarsOf(s *directory.Snapshot, removals *planner.Removals, accusations []accusation) []Liar {
	liars, zones := []Liar{}, zoneSupply{listNodes(s, removals), quorum.Size(s.Head.GroupSize)}
	for _, n := range s.Nodes {
		if x := mainConviction(s, removals, n.ID); x != nil {
			liars = append(liars, convictedLiar(s, removals, zones, x))
		}
	}
	for _, x := range accusations {
		a := x.first
		if at := slices.IndexFunc(liars, func(l Liar) bool { return l.Node == a.Node }); at >= 0 {
			liars[at].Witnesses = x.witnesses
			continue
		}
		l := Liar{Node: a.Node, Kind: a.Charge.String(), Group: a.Group, Since: time.UnixMilli(a.Time).UTC(), Witnesses: x.witnesses, Seats: len(s.Node(a.Node).Groups)}
		l.Advice = fmt.Sprintf("isolate node %d, run `tagma evidence export incident-node-%[1]d`, and replace it", l.Node)
		switch {
		case x.proven:
			l.Standing, l.Reason = Proven, l.Kind+", proven by what it signed"
		case x.attested:
			l.Standing, l.Reason = Attested, fmt.Sprintf("%s, which nodes %v verified at the time", l.Kind, l.Witnesses)
		default:
			l.Standing, l.Reason = Alleged, fmt.Sprintf("%s according to nodes %v, but the item relies on a key or a group that has been retired", l.Kind, l.Witnesses)
			l.Advice = fmt.Sprintf("examine the hosts of node %d and of its accusers; `tagma evidence ls` lists the item", l.Node)
		}
		liars = append(liars, l)
	}
	slices.SortFunc(liars, func(a, b Liar) int { return a.Node - b.Node })
	return liars
}

// markLiars gives the verdict Lying to the replicas of a liar, also to those that behave now.
func (r *Report) markLiars(liars []Liar) {
	r.Liars = liars
	for i := range r.Groups {
		g := &r.Groups[i]
		for seat := range g.Replicas {
			x := &g.Replicas[seat]
			at := slices.IndexFunc(liars, func(l Liar) bool { return l.Node == x.ID && l.Certain() })
			if at >= 0 && liars[at].Standing == Convicted {
				x.afterConviction = liars[at].Advice
			}
			if at < 0 || x.Verdict == Lying {
				continue
			}
			x.Absent = x.Unavailable()
			x.Verdict, x.Cause, x.Reason, x.Evidence = Lying, OtherCause, liars[at].Reason, append(x.Evidence, liars[at].Reason)
			if g.Healthy {
				g.Healthy, g.State = false, GroupDegraded
			}
			g.setMargins()
		}
	}
}

// adviseOnLiar returns the next steps for a group that has a lying replica.
func adviseOnLiar(g Group) string {
	liar := g.Replicas[slices.IndexFunc(g.Replicas, func(r Replica) bool { return r.Verdict == Lying })]
	if liar.afterConviction != "" {
		return fmt.Sprintf("results are still correct; node %d is convicted, and counts as one of the f tolerated faults; %s", liar.ID, liar.afterConviction)
	}
	first := "isolate node %d"
	if liar.Unavailable() && !liar.CutOff {
		first = "node %d no longer answers, so leave it off"
	}
	return fmt.Sprintf("results are still correct; "+first+", run `tagma evidence export incident-node-%[1]d`, and replace it; it counts as one of the f tolerated faults", liar.ID)
}

// exceptLiars completes advice to start nodes.
func (g Group) exceptLiars(next string) string {
	for _, r := range g.Replicas {
		if r.Verdict == Lying && r.Unavailable() {
			next += fmt.Sprintf("; leave node %d off, because it has lied", r.ID)
		}
	}
	return next
}
