package health

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// AgreedTime is the time of a group's newest stable checkpoint. A quorum has signed
// it, so no node can invent it, and the group's agreed time is at least that late.
type AgreedTime struct {
	Group uint64    `json:"group"`
	Time  time.Time `json:"time"`
}

// AgreedTimes asks the given nodes, which are known to answer, for the checkpoints of
// their groups. It leaves out the groups for which it gets no valid certificate.
func AgreedTimes(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, answering VitalsByNode, timeout time.Duration) []AgreedTime {
	all := EachGroup(s.LiveGroups(), func(g *directory.Group) AgreedTime {
		ctx, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		cfg := conn.Group(g.ID).Config()
		times := Each(g.Seats.Nodes, func(id int) time.Time {
			if answering[id] == nil {
				return time.Time{}
			}
			answer, _ := conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, g.ID, &control.GetCheckpoint{Epoch: cfg.Epoch})
			if x, ok := answer.(*control.Checkpoint); ok {
				if stable, err := x.Certificate.Verify(cfg, auth.Ed25519{}); err == nil {
					return time.UnixMilli(stable.Time).UTC()
				}
			}
			return time.Time{}
		})
		return AgreedTime{g.ID, slices.MaxFunc(times, time.Time.Compare)}
	})
	return slices.DeleteFunc(all, func(t AgreedTime) bool { return t.Time.IsZero() })
}
