package health

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// askAdmissions queries the nodes whose replicas have just answered.
func askAdmissions(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, groups []Group, timeout time.Duration) map[int]control.Admission {
	able := map[int]bool{}
	for _, g := range groups {
		for _, r := range g.Replicas {
			able[r.ID] = able[r.ID] || !r.Unavailable()
		}
	}
	return askNodes[control.Admission](ctx, conn, s, func(id int) bool { return able[id] }, timeout, &control.GetAdmission{})
}

// noteLimits marks the groups of which a member limits its clients. That is no fault of a replica,
// and a restart with more memory may be the remedy, so it changes neither Healthy nor CanLose.
func (r *Report) noteLimits() {
	for i, g := range r.Groups {
		r.Groups[i].LimitsClients = slices.ContainsFunc(g.Replicas, func(x Replica) bool { return len(r.Clients[x.ID].Reached) > 0 })
	}
}

// Full reports whether the node runs, but has refused the connection of this command for lack of room.
func (r Replica) Full() bool { return r.Cause == NoRoom }

// Full reports whether a group seems to have no quorum only because such nodes could not be examined.
func (g Group) Full() bool {
	return g.State == GroupUnknown && g.Available() < g.Quorum && g.Available()+g.count(Replica.Full) >= g.Quorum
}

const adviceWhenFull = "some nodes run, but have no room for this client's connections, so their health is unknown; " +
	"run `tagma doctor` with an operator's directory, whose connections come first"
