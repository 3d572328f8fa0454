package salvage

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// Seating chooses the members of the groups that one recovery founds.
type Seating struct {
	directory *directory.Snapshot
	rules     planner.Rules
	declared  directory.Concessions
	seats     map[int]int // by node: the new seats so far
}

// NewSeating starts a recovery in which these nodes are declared destroyed.
func NewSeating(s *directory.Snapshot, destroyed []int) *Seating {
	return &Seating{directory: s, rules: planner.RulesOf(s), declared: directory.Concessions{Destroyed: destroyed}, seats: map[int]int{}}
}

// Candidates returns the nodes that may join a group's successor and pass a test, ascending.
func (s *Seating) Candidates(lost *directory.Group, wanted func(*directory.Node) bool) (ids []int) {
	for _, n := range s.directory.Nodes {
		if n.State == directory.Active && !s.directory.Convicted(n.ID) && s.directory.Supports(n) && !s.declared.Gone(lost, n) && s.load(n) < directory.MaxSeats && wanted(n) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Fill adds candidates to members until the group is full or none is left. It prefers nodes that the
// planner's rules allow beside the members so far, then survivors, then nodes with room on their disks, then those
// that share the fewest organisations and zones, and then the emptiest. The planner evens out the rest later.
func (s *Seating) Fill(members, candidates, survivors []int) []int {
	members, candidates = slices.Clone(members), slices.Clone(candidates)
	for {
		candidates = slices.DeleteFunc(candidates, func(id int) bool { return slices.Contains(members, id) })
		if len(members) >= s.directory.Head.GroupSize || len(candidates) == 0 {
			return members
		}
		members = append(members, slices.MinFunc(candidates, func(a, b int) int {
			return slices.Compare(s.cost(a, members, survivors), s.cost(b, members, survivors))
		}))
		if len(members) == s.directory.Head.GroupSize {
			directory.Alternate(members, func(id int) string { return s.directory.Node(id).Zone })
		}
	}
}

// Take counts the seats of a new group in later choices.
func (s *Seating) Take(members []int) {
	for _, id := range members {
		s.seats[id]++
	}
}

func (s *Seating) load(n *directory.Node) int { return len(n.Groups) + s.seats[n.ID] }

func (s *Seating) cost(id int, members, survivors []int) []int {
	n := s.directory.Node(id)
	var newcomer, full, sameOrganisation, sameZone int
	if !slices.Contains(survivors, id) {
		newcomer = 1
	}
	if !s.rules.HasRoom(id) {
		full = 1
	}
	for _, member := range members {
		other := s.directory.Node(member)
		if n.Organisation != "" && n.Organisation == other.Organisation {
			sameOrganisation++
		}
		if n.Zone != "" && n.Zone == other.Zone {
			sameZone++
		}
	}
	return []int{s.rules.Conflict(id, members), newcomer, full, sameOrganisation, sameZone, s.rules.Level(id) + s.seats[id]}
}
