package multihost

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/pbft"
)

// remover is how a member of group 0 decides which convicted node loses its seats next.
type remover struct {
	*env

	version uint64                  // of the directory
	due     []*directory.Conviction // in that version: equivocations first, and then the oldest
	builds  map[uint64]buildReports // for each diverged checkpoint among them, by the conviction's ID
	poll    backoff
}

// buildReports are the builds that a group's members have named since a removal became due; empty: no answer yet.
// Earlier answers do not count, because a node may have got another build since, and diverged because of that.
type buildReports map[auth.PublicKey]string

// removals returns the statement that starts the next removal, if one may start.
func (x *remover) removals() []control.Statement {
	if x.version != x.dir.Version {
		x.review()
	}
	if len(x.builds) > 0 && x.poll.due(&x.clock, 10*second) {
		for _, c := range x.due {
			if c.Charge == pbft.ChargeDiverged {
				x.out.multicast(x.dir.Group(c.Group).Seats.Members, 0, &control.GetVitals{})
			}
		}
	}
	for _, c := range x.due {
		if c.Charge != pbft.ChargeDiverged || x.sameBuilds(c) {
			return []control.Statement{control.NewStatement(control.TopicRemoval, 0, x.dir.Removals.Started+1, binary.BigEndian.AppendUint64(nil, c.ID))}
		}
	}
	return nil
}

// review finds the removals that are due, and forgets the builds that none of them depends on.
func (x *remover) review() {
	known := x.builds
	x.version, x.due, x.builds = x.dir.Version, nil, map[uint64]buildReports{}
	for _, allSeats := range []bool{true, false} {
		for _, c := range x.dir.Convictions() {
			if c.TakesAllSeats() == allSeats && x.dir.Removal(c) == directory.RemovalDue {
				x.due = append(x.due, c)
			}
		}
	}
	for _, c := range x.due {
		if c.Charge != pbft.ChargeDiverged {
			continue
		}
		reports := buildReports{}
		for _, key := range x.dir.Group(c.Group).Seats.Members.Keys() {
			if reports[key] = known[c.ID][key]; reports[key] == "" {
				x.poll = backoff{}
			}
		}
		x.builds[c.ID] = reports
	}
}

func (x *remover) onVitals(from auth.PublicKey, m *control.Vitals) {
	for _, c := range x.due {
		if old, asked := x.builds[c.ID][from]; asked && old != m.Build {
			x.builds[c.ID][from] = m.Build
			x.clock.soon()
		}
	}
}

// sameBuilds reports whether the convicted node, and every member of the group that is up, has named the same
// build. Otherwise the fault may lie in a build, and the next node to run that would diverge as well.
func (x *remover) sameBuilds(c *directory.Conviction) bool {
	reports := x.builds[c.ID]
	build := reports[x.dir.Nodes[c.Node].Key]
	return build != "" && !slices.ContainsFunc(x.dir.Group(c.Group).Seats.Nodes, func(id int) bool {
		n := x.dir.Nodes[id]
		return reports[n.Key] != build && (n.DownSince == 0 || reports[n.Key] != "")
	})
}
