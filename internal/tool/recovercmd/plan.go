package recovercmd

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// What a recovery can lose of a group.
const (
	lossNone   = "none"
	lossRecent = "recent writes"
	lossAll    = "everything"
)

// groupPlan is what becomes of one broken group. Its lists are never nil.
type groupPlan struct {
	Group     uint64          `json:"group"`
	Share     float64         `json:"share"` // of the hash space, from 0 to 1
	Nodes     []int           `json:"nodes"`
	Missing   []int           `json:"missing"`   // present or next members that do not answer
	Survivors []int           `json:"survivors"` // those whose data is used
	Convicted []int           `json:"convicted"` // survivors that have lied, so that their logs rule out no loss
	Members   []int           `json:"members"`   // of the new group
	Loss      string          `json:"loss"`
	UnderWay  bool            `json:"under_way"` // the cluster is rebuilding it on these terms
	Holds     health.Holdings `json:"holds"`

	PartialTransactions bool   `json:"partial_transactions"` // the loss may leave halves of transactions
	Access              string `json:"access,omitempty"`     // what the loss does to users and logins
}

// plan is the repair of all broken groups.
type plan struct {
	groups []groupPlan // ascending
	// needs is what the operator has given, and what else the repair takes.
	needs      directory.Concessions
	undeclared []int // those of needs.Destroyed that the operator has not named
	unreplaced []int // those of needs.Destroyed that do not run with a new key
}

// planner decides from a directory and from the nodes that answer. Equal inputs give an equal
// plan, so that a repeated command finds its earlier plan under way.
type planner struct {
	directory *directory.Snapshot
	present   health.Presence
	given     directory.Concessions
	without   []int
	lacking   map[uint64]directory.Concessions // by group: what its new members have found its recovery to need

	seating *salvage.Seating
}

func (p *planner) plan(broken []*directory.Group) (*plan, error) {
	result := &plan{needs: p.given}
	declared := slices.Clone(p.given.Destroyed)
	for _, g := range broken {
		if r := p.directory.Recovery(g.ID); r != nil { // the operators have signed that, and a node that is back is not gone
			declared = append(declared, slices.DeleteFunc(slices.Clone(r.Destroyed), func(id int) bool {
				return len(p.present.NotDestroyed(p.directory, broken, []int{id})) > 0
			})...)
		}
	}
	for _, g := range broken {
		x := p.survey(g, declared)
		if !p.fenced(g, x.Survivors, declared) {
			result.undeclared = append(result.undeclared, without(x.Missing, declared)...)
			if !g.FencedBy(slices.Concat(x.Survivors, x.Missing)) {
				return nil, advice.Refuse("leave fewer nodes out, or stop them for good and name them with --destroyed", "group %d could still form a quorum with the nodes of --without", g.ID)
			}
		}
		result.groups = append(result.groups, x)
	}
	result.undeclared, result.needs.Destroyed = ascending(result.undeclared), ascending(append(declared, result.undeclared...))
	result.unreplaced = without(result.needs.Destroyed, p.running(result.needs.Destroyed))
	p.seating = salvage.NewSeating(p.directory, result.needs.Destroyed)
	for i, g := range broken {
		if err := p.place(g, &result.groups[i], &result.needs); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// answering returns the members that answer with a key that they have in the group.
func (p *planner) answering(g *directory.Group) []int {
	return ascending(slices.Concat(p.present.Of(g.Seats), p.present.Of(g.Orders.Step.Next)))
}

// running returns those of some nodes that answer with their newest key.
func (p *planner) running(ids []int) []int {
	return slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return !p.present[p.directory.Node(id).Key] })
}

// fenced reports whether a group's survivors and the destroyed nodes can stop it for good. A member that
// answers only with its next key may be a replacement, which cannot promise that the old key stops.
func (p *planner) fenced(g *directory.Group, survivors, destroyed []int) bool {
	silent := without(g.Seats.Nodes, p.present.Of(g.Seats))
	return g.FencedBy(slices.Concat(without(survivors, silent), destroyed))
}

// together returns broken groups that one command can repair. A command names nodes by ID, so it cannot
// declare a replaced node's old key destroyed for one group while another group has the new key.
func (p *planner) together(broken []*directory.Group) (groups []*directory.Group) {
	var running []int
	destroyed := p.given.Destroyed
	for _, g := range broken {
		x := p.survey(g, p.given.Destroyed)
		if p.fenced(g, x.Survivors, p.given.Destroyed) {
			x.Missing = nil
		}
		up := p.running(p.answering(g))
		if len(within(up, destroyed))+len(within(x.Missing, running)) == 0 {
			groups = append(groups, g)
			running, destroyed = ascending(slices.Concat(running, up)), ascending(slices.Concat(destroyed, x.Missing))
		}
	}
	if groups == nil { // the command line is wrong, and the check of its premises says why
		groups = broken
	}
	return groups[:min(len(groups), directory.MaxRecovered)]
}

// leftOut returns the running nodes that a group's plan does without. A command that names no nodes
// keeps the choice of a recovery that can still succeed, so waiting does not bring a liar back.
func (p *planner) leftOut(g *directory.Group) []int {
	r := p.directory.Recovery(g.ID)
	if r == nil || len(p.without)+len(p.given.Destroyed) > 0 || slices.ContainsFunc(r.Survivors, func(id int) bool { return !p.present[p.directory.Node(id).Key] }) {
		return p.without
	}
	return without(p.answering(g), slices.Concat(r.Survivors, r.Destroyed))
}

// survey says who is left of a group, and what that means for its data.
func (p *planner) survey(g *directory.Group, destroyed []int) groupPlan {
	left, r := p.answering(g), p.directory.Recovery(g.ID)
	if r != nil { // a survivor keeps its data when it rotates its key
		left = ascending(append(left, p.running(without(r.Survivors, destroyed))...))
	}
	x := planOf(p.directory, g, without(g.Voters(), left), without(left, p.leftOut(g)))
	// The next members may have nothing. A node that only rotates its key keeps the old one until the group is condemned.
	if !g.Condemned() || r != nil && r.AcceptLoss {
		x.loses(p.directory, lossOf(g, within(x.Survivors, p.present.Of(g.Seats)), x.Convicted))
	}
	return x
}

// planOf describes a group that has no new members yet.
func planOf(s *directory.Snapshot, g *directory.Group, missing, survivors []int) groupPlan {
	x := groupPlan{Group: g.ID, Share: float64(g.Ranges.Size()) / directory.Space, Nodes: g.Seats.Nodes, Missing: missing, Survivors: survivors, Members: []int{}}
	x.Convicted = slices.DeleteFunc(append([]int{}, survivors...), func(id int) bool { return !s.Forfeits(id, g.ID) })
	x.loses(s, lossOf(g, survivors, x.Convicted))
	return x
}

func (x *groupPlan) loses(s *directory.Snapshot, loss string) {
	x.Loss = loss
	if loss != lossNone {
		x.Access = health.ReturningUsers
	}
	x.PartialTransactions = x.Loss != lossNone && len(s.LiveGroups()) > 1
}

// lossOf says what a group can lose if the survivors' logs are intact.
func lossOf(g *directory.Group, survivors, convicted []int) string {
	switch gone := len(without(g.Seats.Nodes, without(survivors, convicted))); {
	case salvage.EnoughLogs(g.Seats.Size(), len(g.Seats.Nodes)-gone), !salvage.MayHoldData(g):
		return lossNone
	case len(survivors) > 0:
		return lossRecent
	}
	return lossAll
}

// place chooses the new members, and adds what the group needs of the operator.
func (p *planner) place(g *directory.Group, x *groupPlan, needs *directory.Concessions) error {
	s, size := p.directory, quorum.Size(p.directory.Head.GroupSize)
	leftOut := p.leftOut(g)
	candidates := p.seating.Candidates(g, func(n *directory.Node) bool { return p.present[n.Key] && !slices.Contains(leftOut, n.ID) })
	running := min(len(candidates), int(size))
	if running < size.Quorum() {
		return advice.Refuse("add nodes with `tagma node add`, or replace the lost ones with `tagma node replace --force`, and start them",
			"a new group needs %d running members, and only %d nodes can be", size.Quorum(), running)
	}
	r := s.Recovery(g.ID)
	if r != nil && len(r.Members) == int(size) && len(r.Members)-len(without(r.Members, candidates)) == running && !slices.ContainsFunc(r.Members, s.Convicted) {
		x.Members = r.Members // they keep what they have fetched
	}
	x.Members = p.seating.Fill(x.Members, candidates, x.Survivors)
	for _, id := range slices.Concat(x.Missing, needs.Destroyed) {
		if n := s.Node(id); len(x.Members) < int(size) && !slices.Contains(x.Members, id) && !s.Convicted(id) && (n.State == directory.Active || n.State != directory.Removed && needs.Gone(g, n)) {
			x.Members = append(x.Members, id)
		}
	}
	if len(x.Members) < int(size) {
		return advice.Refuse("add nodes with `tagma node add`, and start them", "a new group needs %d members, and only %d nodes can be", size, len(x.Members))
	}
	p.seating.Take(x.Members)
	x.UnderWay = r != nil && slices.Equal(r.Survivors, x.Survivors) && slices.Equal(r.Members, x.Members) &&
		(r.AcceptLoss || !p.given.AcceptLoss) && (r.AcceptEmpty || !p.given.AcceptEmpty) &&
		len(without(within(needs.Destroyed, g.Voters()), r.Destroyed)) == 0
	if lacks := p.lacking[g.ID]; lacks.AcceptLoss && slices.Equal(r.Survivors, x.Survivors) { // the logs have been read, and not just counted
		x.UnderWay = false
		if lacks.AcceptEmpty {
			x.loses(s, lossAll)
		} else if x.Loss == lossNone {
			x.loses(s, lossRecent)
		}
	}
	if !x.UnderWay {
		needs.AcceptLoss, needs.AcceptEmpty = needs.AcceptLoss || x.Loss != lossNone, needs.AcceptEmpty || x.Loss == lossAll
	}
	return nil
}

// command returns the command for those groups of the plan that pass a test.
func (p *plan) command(include func(groupPlan) bool) *directory.Recover {
	x := &directory.Recover{Concessions: p.needs}
	for _, g := range p.groups {
		if include(g) {
			x.Groups = append(x.Groups, directory.Replacement{Group: g.Group, Survivors: g.Survivors, Members: g.Members})
		}
	}
	return x
}

// consent refuses a plan that takes more than the operator has given.
func (p *plan) consent(given directory.Concessions, next string) error {
	first := func(loss ...string) uint64 {
		return p.groups[slices.IndexFunc(p.groups, func(g groupPlan) bool { return !g.UnderWay && slices.Contains(loss, g.Loss) })].Group
	}
	run := "run `" + next + "`" //quoted: it comes from nextRepair, which uses shell.Line
	switch {
	case len(p.undeclared) > 0:
		return advice.Refuse("start them if you can; if their keys can never be used again, "+run, "%s do not answer, and are not declared destroyed", nodeList(p.undeclared))
	case p.needs.AcceptEmpty && !given.AcceptEmpty:
		return advice.Refuse("to give its keyspaces up, "+run+", and then restore them from a backup", "no member of group %d survives", first(lossAll))
	case p.needs.AcceptLoss && !given.AcceptLoss:
		return advice.Refuse("to accept that, "+run, "group %d may lose acknowledged writes", first(lossRecent, lossAll))
	}
	return nil
}

func without(ids, others []int) []int {
	return slices.DeleteFunc(append([]int{}, ids...), func(id int) bool { return slices.Contains(others, id) })
}

func within(ids, others []int) []int { return without(ids, without(ids, others)) }

func ascending[T cmp.Ordered](list []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(list)))
}
