package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
)

// CanEnable returns nil if every member can move to the given protocol version,
// and otherwise an error that names the first member that cannot.
func (v Versions) CanEnable(version int) error {
	if version <= protocol.Oldest || version > protocol.Newest {
		return Refuse(fmt.Sprintf("give a version from %d to %d", protocol.Oldest+1, protocol.Newest), "this build cannot enable protocol version %d", version)
	}
	for id, m := range v {
		if m.Supported == 0 {
			return Refuse("start it, or replace it with `tagma node replace`", "node %d does not answer, and an upgrade needs every member", id)
		}
		if m.Supported < version {
			return Refuse("restart it with the new binary", "node %d supports only protocol version %d", id, m.Supported)
		}
	}
	agreed, _ := v.Fingerprint(version)
	for id, m := range v {
		if m.Fingerprints[version-protocol.Oldest] != agreed {
			return Refuse("install the same release on all nodes", "the build of node %d computes different state roots for protocol version %d", id, version)
		}
	}
	return nil
}

// Upgrade enables a protocol version that every member supports. Afterwards older
// builds refuse the members' data directories; this may also be so after an error.
// It is safe to call again. The client must use the keyspace pbft.ClusterKeyspace.
func (c *Client) Upgrade(ctx context.Context, version int, operator auth.Signer) error {
	if !bytes.Equal(c.keyspace, pbft.ClusterKeyspace) {
		return notDone("an upgrade is an operation of the cluster keyspace", "open the client with the keyspace pbft.ClusterKeyspace")
	}
	versions := c.Versions(ctx)
	if versions.Active() >= version {
		return nil
	}
	if err := versions.CanEnable(version); err != nil {
		return err
	}
	cfg, upgrade := c.Config(), protocol.Upgrade{Version: version}
	upgrade.Fingerprint, _ = versions.Fingerprint(version)
	group := protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch, Members: cfg.Members}
	order := group.Order(upgrade, operator)
	var consents [][]byte
	for id, m := range c.queryMembers(ctx, order, c.timeout) {
		if !group.VerifyConsent(upgrade, id, m.consent, auth.Ed25519{}) {
			return Refuse("remove the cause, or replace the node, and run the upgrade again",
				"node %d did not consent to protocol version %d: %s", id, version, cmp.Or(m.refusal, "it sent no valid signature"))
		}
		consents = append(consents, m.consent)
	}
	result, err := c.Do(ctx, protocol.Enable(order, consents))
	if err != nil {
		return err
	}
	if placement.ParseResult(result) != nil { // all signatures are valid, so only the epoch can be wrong
		return notDone("the members changed during the upgrade", "run it again")
	}
	return nil
}
