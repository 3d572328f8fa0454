package multihost

import (
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
)

// founder gets the first directory written in a cluster that nobody uses yet.
type founder struct {
	asked, settled bool // the planner, about the genesis
	retry          backoff
}

// foundDirectory has group 0 order its first slot if the genesis leaves the planner
// something to do, as after a restore onto fewer nodes. No plan applies before that slot.
// Neither do the quotas and the login TTL of a recovered state.
func (n *Node) foundDirectory(r *Replica, s *group.State) {
	f := &n.founder
	if r.Group != 0 || n.dir.Version > 0 || s.Summary.Directory.Version > 0 {
		return
	}
	if !f.asked {
		_, f.settled = n.o.Plan(n.dir.Snapshot, n.clock.wall)
		f.settled = f.settled && !directory.Edit(r.Host.Plane().Env().Control, 0).Extension().Extended()
		f.asked = true
	}
	if !f.settled && f.retry.due(&n.clock, 10*second) {
		n.out.submit(&r.speaker, &r.Host.Plane().Env().Epoch)
	}
}
