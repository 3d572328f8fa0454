package client

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// NodeIDs returns the node ID of each seat of Members, or -1 for a newcomer whose ID the
// client has not learned yet. Probes, surveys, versions and evidence are indexed by seat.
func (p ControlPlane) NodeIDs() []int { return slices.Clone(p.Client.conn.Members().IDs) }

// Members is the configuration of the newest epoch that this client has heard
// of. Each was certified by a quorum of the members before.
func (p ControlPlane) Members() *placement.Configuration { return p.Client.conn.Members().Placement }

// Closings is what ended the epochs of group 0 since the genesis: whoever has the genesis
// can follow them to that group's members.
func (p ControlPlane) Closings() []*message.Closing { return p.Client.conn.Router.Closings() }

// Change asks for a configuration that follows the present one, and returns
// once it is in force here. The change proves itself: see placement.Sign. The
// client must be one of the keyspace pbft.ClusterKeyspace.
func (p ControlPlane) Change(ctx context.Context, next *placement.Configuration, by, owner auth.Signer) error {
	c := p.Client
	result, err := c.Do(ctx, placement.Sign(c.Config().Cluster, next, by, owner))
	if err != nil {
		return err
	}
	if err := placement.ParseResult(result); err != nil {
		return Refuse("look at `tagma node ls`", "the group refuses the change: %v", err)
	}
	if err := p.Await(ctx, func(m *placement.Configuration) bool { return m.Epoch >= next.Epoch }); err != nil {
		return &Error{Outcome: OutcomeUnknown, Cause: "the change is committed but not active yet, and may still take effect; " + c.conn.Members().Reachable(), Next: "see `tagma node ls`", Err: err}
	}
	return nil
}

// Await asks the group for later epochs until one is as wanted, or ctx ends.
func (p ControlPlane) Await(ctx context.Context, wanted func(*placement.Configuration) bool) error {
	return p.Client.conn.Await(ctx, wanted)
}
