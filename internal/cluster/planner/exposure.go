package planner

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

// Exposure says what a group survives of one zone, or of another fault domain.
type Exposure struct {
	Domain  string
	Members int // of the group, running or not

	// SurvivesOutage says that the group keeps a quorum if the domain stops, beside the members that have stopped already.
	SurvivesOutage bool
	// SurvivesCompromise says that the group stays correct if all its members in the domain lie.
	SurvivesCompromise bool
}

// Exposures judges each domain of a group, in ascending order. domains names the domain of each
// seat, or is empty where that is unknown, and stopped holds the seats that do not work now.
//
// Six members in three zones survive the outage of each zone, and the compromise of none.
func Exposures(domains []string, stopped quorum.Set) []Exposure {
	size, seats := quorum.Size(len(domains)), map[string]quorum.Set{}
	for seat, name := range domains {
		if set := seats[name]; name != "" {
			set.Add(seat)
			seats[name] = set
		}
	}
	var all []Exposure
	for _, name := range slices.Sorted(maps.Keys(seats)) {
		members := seats[name].Len()
		all = append(all, Exposure{name, members, (seats[name] | stopped).Len() <= size.Outages(), members <= size.F()})
	}
	return all
}
