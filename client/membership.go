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
func (c *Client) NodeIDs() []int { return slices.Clone(c.conn.Members().IDs) }

// Members is the configuration of the newest epoch that this client has heard
// of. Each was certified by a quorum of the members before.
func (c *Client) Members() *placement.Configuration { return c.conn.Members().Placement }

// Closings is what ended the epochs of group 0 since the genesis: whoever has the genesis
// can follow them to that group's members.
//
// Deprecated: A client with a directory records this history there; read it with [ReadEpochs].
func (c *Client) Closings() []*message.Closing { return c.conn.Router.Closings() }

// Change asks for a configuration that follows the present one, and returns
// once it is in force here. The change proves itself: see placement.Sign. The
// client must be one of the keyspace pbft.ClusterKeyspace.
func (c *Client) Change(ctx context.Context, next *placement.Configuration, by, owner auth.Signer) error {
	result, err := c.Do(ctx, placement.Sign(c.Config().Cluster, next, by, owner))
	if err != nil {
		return err
	}
	if err := placement.ParseResult(result); err != nil {
		return Refuse("look at `tagma node ls`", "the group refuses the change: %v", err)
	}
	if err := c.Await(ctx, func(m *placement.Configuration) bool { return m.Epoch >= next.Epoch }); err != nil {
		return &Error{Outcome: OutcomeUnknown, Cause: "the change is committed but not active yet, and may still take effect; " + c.conn.Members().Reachable(), Next: "see `tagma node ls`", Err: err}
	}
	return nil
}

// Await asks the group for later epochs until one is as wanted, or ctx ends.
func (c *Client) Await(ctx context.Context, wanted func(*placement.Configuration) bool) error {
	return c.conn.Await(ctx, wanted)
}
