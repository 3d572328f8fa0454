package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// CheckUpgrade returns what some nodes, by ID, would consent to for a protocol version.
// The error names the first that cannot move to it.
func (ControlPlane) CheckUpgrade(nodes map[int]MemberVersion, version int) (protocol.Upgrade, error) {
	var none protocol.Upgrade
	if version < protocol.OldestServed || version > protocol.Newest {
		return none, Refuse(fmt.Sprintf("give a version from %d to %d", protocol.OldestServed, protocol.Newest), "this build cannot enable protocol version %d", version)
	}
	ids, all := slices.Sorted(maps.Keys(nodes)), Versions{}
	for _, id := range ids {
		m := nodes[id]
		if m.Supported == 0 {
			return none, Refuse("start it, or replace it with `tagma node replace`", "node %d does not answer, and an upgrade needs every member", id)
		}
		if m.Supported < version {
			return none, Refuse("restart it with the new binary", "node %d supports only protocol version %d", id, m.Supported)
		}
		all = append(all, m)
	}
	agreed := all.upgrade(version)
	for _, id := range ids {
		if nodes[id].Fingerprints[version-1] != agreed.Fingerprint {
			return none, Refuse("install the same release on all nodes", "the build of node %d computes different state roots for protocol version %d", id, version)
		}
	}
	return agreed, nil
}

// CheckMachineUpgrade is CheckUpgrade for a version of the machine, in a cluster that runs a protocol version.
func (p ControlPlane) CheckMachineUpgrade(nodes map[int]MemberVersion, protocolVersion, version int) (protocol.Upgrade, error) {
	u, err := p.CheckUpgrade(nodes, protocolVersion)
	if err != nil {
		return u, err
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if has := (protocol.MachineRange{Oldest: nodes[id].OldestMachine, Newest: nodes[id].NewestMachine}); !has.Has(version) {
			return protocol.Upgrade{}, Refuse(fmt.Sprintf("check the number, or restart the node with a program that has version %d", version), "node %d supports only machine %s", id, has)
		}
	}
	u.Machine = version
	return u, nil
}

// Consents returns the operation that executes a signed proposal of a directory.Upgrade, with the
// consent of every member.
func (p ControlPlane) Consents(ctx context.Context, order *directory.Proposal) (op *control.Enable, err error) {
	op = &control.Enable{Proposal: *order}
	members, u := p.Versions(ctx).byNode(p.NodeIDs()), op.Upgrade().Upgrade
	if u.Machine != 0 {
		_, err = p.CheckMachineUpgrade(members, u.Version, u.Machine)
	} else {
		_, err = p.CheckUpgrade(members, u.Version)
	}
	if err != nil { // a member that consents can no longer go back
		return nil, err
	}
	op.Consents, err = p.collectConsents(ctx, u, control.EncodeOp(0, op))
	return op, err
}

// Enable has group 0 execute a signed proposal of a directory.Upgrade.
func (p ControlPlane) Enable(ctx context.Context, order *directory.Proposal) error {
	op, err := p.Consents(ctx, order)
	if err != nil {
		return err
	}
	raw, err := p.Client.Do(ctx, control.EncodeOp(0, op))
	if err != nil {
		return err
	}
	var result control.Result
	if codec.Decode(raw, &result) != nil || result.Refusal == wire.ErrMalformed.Error() {
		return errMembersChanged()
	}
	if err := directory.Superseded(result.Refusal); err != nil {
		return &Error{Outcome: OutcomeUnknown, Err: err, Cause: "another party has submitted this upgrade or another command first", Next: "see `tagma upgrade`"}
	}
	if result.Refusal != "" {
		return Refuse("", "%s", result.Refusal)
	}
	return nil
}

// errMembersChanged explains a refused Enable. All its signatures are valid, so only the epoch can be wrong.
func errMembersChanged() error {
	return Refuse("run it again", "the members changed during the upgrade")
}

func epochMembers(cfg *message.Config) protocol.Group {
	return protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch, Members: cfg.Members}
}

// collectConsents returns every member's consent, by seat. A member that lags judges the
// order by an older state, so while others consent it is asked again until the timeout.
func (p ControlPlane) collectConsents(ctx context.Context, upgrade protocol.Upgrade, order []byte) ([][]byte, error) {
	c := p.Client
	ctx, cancel := sshagent.WithTimeout(ctx, c.conn.Router.Timeout)
	defer cancel()
	if err := c.conn.CheckVersion(ctx); err != nil {
		return nil, err
	}
	var refused error
	for pause := tick; ; pause *= 2 {
		group, answers := epochMembers(c.Config()), versionsOf(c.conn.Query(ctx, order, c.conn.Router.Timeout))
		outcome.Note(ctx, answers.effectOfOrder())
		if len(answers) != len(group.Members) {
			return nil, errMembersChanged()
		}
		var consents [][]byte
		var missing []int
		for seat, m := range answers {
			if group.VerifyConsent(upgrade, seat, m.consent, auth.Ed25519{}) {
				consents = append(consents, m.consent)
			} else {
				missing = append(missing, seat)
			}
		}
		if len(missing) == 0 {
			return consents, nil
		}
		if refused == nil || ctx.Err() == nil {
			refused = answers.errNoConsent(missing, p.NodeIDs(), upgrade)
		}
		if len(consents) == 0 || !c.conn.Router.Pause(ctx, pause) {
			return nil, refused
		}
	}
}

// effectOfOrder says what showing an order to the members has done. One that consents shuts older
// builds out of its directory, and a faulty one can collect the consents and submit the order.
func (v Versions) effectOfOrder() outcome.Effect {
	switch {
	case slices.ContainsFunc(v, func(m MemberVersion) bool { return len(m.consent) > 0 }):
		return outcome.Made
	case slices.ContainsFunc(v, func(m MemberVersion) bool { return m.refusal == "" || directory.Superseded(m.refusal) != nil }):
		return outcome.Possible
	}
	return outcome.None
}

// errNoConsent names the first of the seats that gave no consent.
func (v Versions) errNoConsent(missing, ids []int, upgrade protocol.Upgrade) error {
	next := "remove the cause, or replace the node, and run the upgrade again"
	if len(missing) == len(v) { // then the order is at fault
		next = "remove the cause, and run the upgrade again"
	}
	return Refuse(next, "node %d did not consent to %s: %s",
		v.nodeIDs(ids)[missing[0]], upgrade.Subject(), cmp.Or(v[missing[0]].refusal, "it sent no valid signature"))
}

// nodeIDs returns ids, the nodes by seat, if all are known. Otherwise seats stand in for them.
func (v Versions) nodeIDs(ids []int) []int {
	if len(ids) == len(v) && !slices.Contains(ids, -1) {
		return ids
	}
	seats := make([]int, len(v))
	for seat := range seats {
		seats[seat] = seat
	}
	return seats
}

// byNode returns the claims by node ID.
func (v Versions) byNode(ids []int) map[int]MemberVersion {
	nodes := map[int]MemberVersion{}
	for seat, id := range v.nodeIDs(ids) {
		nodes[id] = v[seat]
	}
	return nodes
}

// upgrade returns a version with the fingerprint on which the members agree.
func (v Versions) upgrade(version int) protocol.Upgrade {
	fingerprint, _ := v.Fingerprint(version)
	return protocol.Upgrade{Version: version, Fingerprint: fingerprint}
}
