package exec

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/machine"
)

// Rows of the cluster's own keyspace, under the root:
//
//	1               the newest configuration: that in force, or the next
//	2 | key 32      epoch in which this member's key was taken out: it never comes back
//	3 | replica 2   agreed time at which its renewals of late are forgotten
const (
	rowConfiguration = 1
	rowRetired       = 2
	rowRenewals      = 3
)

// A member may renew its own key MostRenewals times at once, and once each
// RenewEvery: each renewal ends an epoch, and holds the group up for a moment.
const (
	MostRenewals = 4
	RenewEvery   = 3_600_000 // ms
)

// configure executes a change of members: the epoch ends with this slot, or
// the result says why not (docs/internals/protocol/membership.md).
func (x *Executor) configure(rows machine.Rows, op []byte) []byte {
	c, err := placement.Open(x.epoch.Config.Cluster, op, x.Verifier)
	if err == nil && !x.state.Next.IsZero() {
		err = errors.New("another change was decided on at the same moment")
	}
	if err == nil {
		err = x.Membership.Judge(x.epoch.Members, c)
	}
	if err != nil {
		return placement.Result(err)
	}
	for i, n := range c.Next.Nodes {
		if _, was := rows.Get(append([]byte{rowRetired}, n.Key[:]...)); was {
			return placement.Result(fmt.Errorf("node %d would have a key that was a member's before; make a new one", i))
		}
	}
	if !x.Membership.Operator(c.By) {
		if err := x.renewed(rows, slices.Index(x.epoch.Members.Keys(), c.By)); err != nil {
			return placement.Result(err)
		}
	}
	for _, n := range x.epoch.Members.Nodes {
		if !slices.Contains(c.Next.Keys(), n.Key) {
			rows.Set(append([]byte{rowRetired}, n.Key[:]...), binary.BigEndian.AppendUint64(nil, c.Next.Epoch))
		}
	}
	raw := c.Next.Encode()
	rows.Set([]byte{rowConfiguration}, raw)
	x.state.Next = sha256.Sum256(raw)
	return placement.Result(nil)
}

// renewed counts one more renewal of a member's key by itself, or says why it
// comes too soon.
func (x *Executor) renewed(rows machine.Rows, id int) error {
	key, until := binary.BigEndian.AppendUint16([]byte{rowRenewals}, uint16(id)), x.state.Time
	if row, ok := rows.Get(key); ok {
		until = max(until, int64(binary.BigEndian.Uint64(row)))
	}
	if until += RenewEvery; until > x.state.Time+MostRenewals*RenewEvery {
		return fmt.Errorf("node %d has renewed its key %d times of late; it may again in %d minutes, and an operator can replace it now: tagma node replace",
			id, MostRenewals, (until-x.state.Time-MostRenewals*RenewEvery)/60_000+1)
	}
	rows.Set(key, binary.BigEndian.AppendUint64(nil, uint64(until)))
	return nil
}

// Configuration returns the encoding of the newest configuration, unless the group still has
// its first. It is valid until the rows are used again.
func (x *Executor) Configuration() (raw []byte, ok bool) {
	return x.track().scope(pbft.ClusterKeyspace, partMachine).Get([]byte{rowConfiguration})
}

// enable executes an operation if it is a valid protocol.Enable, and reports whether it was.
//
// Only a valid Enable proves that every correct member understands it. Anything
// else is treated as a membership change and refused in version 1's words, so
// that no client can make old and new builds disagree. Consents do not cover the
// next epoch's members, so Enable is also refused once the epoch is ending.
func (x *Executor) enable(t *tracked, op []byte) (result []byte, valid bool) {
	cfg := x.epoch.Config
	g := protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch, Members: cfg.Members, Operators: x.Membership.Operators}
	upgrade, ok := g.OpenEnable(op, x.Verifier)
	if !ok || t.has(protocol.ProposedUpgrades) { // the founders may have been removed since
		return nil, false
	}
	if !x.state.Next.IsZero() {
		return x.configure(t.scope(pbft.ClusterKeyspace, partMachine), op), true
	}
	x.state.protocol = max(x.state.protocol, upgrade.Version)
	if t.control == nil {
		x.authority().beginSlot(t)
	}
	return placement.Result(nil), true
}
