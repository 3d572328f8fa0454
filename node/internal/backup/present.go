package backup

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/remote"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// Present downloads the certified states of some groups into work, for reading what a restore
// would replace. It holds nothing back, so the result is no backup. The key needs the backup right.
func Present(ctx context.Context, cluster *remote.Cluster, groups []*directory.Group, work string) (*workcopy.State, error) {
	check, err := datadir.NewMachineCheck(work, nil)
	if err != nil {
		return nil, err
	}
	c := &runningCluster{Cluster: cluster, seeded: map[uint64]int{}}
	state := &workcopy.State{Genesis: c.Conn.Genesis(), Parts: make([]workcopy.Part, len(groups))}
	return state, jobs.Each(ctx, jobs.Download, len(groups), func(ctx context.Context, i int) error {
		g, dir := groups[i], datadir.GroupDir(work, groups[i].ID)
		least, err := c.checkpoint(ctx, g.ID, directory.KeepHold) // a running backup keeps its hold on moves
		if err != nil {
			return err
		}
		saved, _, err := c.copyGroup(ctx, g.ID, dir, &pin{least: least})
		if err != nil {
			return err
		} else if saved.Certificate.Summary().Served != g.Ranges.Digest() {
			return advice.Refuse("repeat the command", "group %d: %w", g.ID, errMoving)
		}
		state.Parts[i] = workcopy.Part{GroupState: workcopy.GroupState{Group: g.ID}, Ranges: g.Ranges,
			Store: &workcopy.Store{Origin: dir, Dir: dir, Genesis: state.Genesis, Group: g, Check: check}}
		return nil
	})
}
