package salvage

import (
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// LogsNeeded returns how many members share one with every quorum: 2 of 4, but 3 of 6, where f+1 may all have missed a write.
func LogsNeeded(members quorum.Size) int { return members.Outages() + 1 }

// EnoughLogs reports whether the intact logs of so many members include one of every quorum.
func EnoughLogs(members quorum.Size, intact int) bool { return intact >= LogsNeeded(members) }

// Coverage says how much of a group's history a recovered state and the survivors' logs cover.
type Coverage struct {
	Members  quorum.Size // of the last epoch that the survivors know
	Intact   int         // undamaged logs of those members, except convicted ones
	Known    message.Seq // the highest slot that any log mentions
	Executed message.Seq // the slot of the recovered state
	Outdated bool        // other members came after that epoch
}

// Complete reports whether the state has every acknowledged write, unless a survivor was faulty.
func (c Coverage) Complete() bool {
	return EnoughLogs(c.Members, c.Intact) && c.Known <= c.Executed && !c.Outdated
}

// MayHoldData reports whether a group has anything to lose.
func MayHoldData(g *directory.Group) bool {
	return g.ID == 0 || len(g.Ranges) > 0 || g.Orders.Move.Undecided()
}

// Recovered is the newest state of a group that its survivors' logs give. The zero value is no state.
type Recovered struct {
	Remains  *host.Remains // open
	Complete bool          // see Coverage
}

// Usable reports whether there is a state. An empty one counts only if the group never had another.
func (r Recovered) Usable() bool {
	return r.Remains != nil && r.Remains.Plane().State() != nil && (r.Complete || r.Remains.Executed() > 0)
}

// Lossy reports whether the state may lack writes that the group has acknowledged.
func (r Recovered) Lossy(g *directory.Group) bool {
	current := r.Usable() && r.Complete && r.Remains.Plane().State().Status.Number >= g.Status.Number
	return !current && MayHoldData(g)
}
