package directory

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Keys of the rows that exist from protocol 3 on. Older builds verify them and pass them
// on, but do not decode them.
const (
	policyTailRow = "q" // the fields of the Policy that follow those in the PolicyRow
	upgradeRow    = "v"
	supportPrefix = 's'
)

func supportRow(id int) string {
	return string(binary.BigEndian.AppendUint64([]byte{supportPrefix}, uint64(id)))
}

// Upgrade is the command that starts an upgrade, and the row that records the last one.
// Group 0 runs it only as part of a control.Enable.
type Upgrade struct {
	protocol.Upgrade
	Spare codec.Spare
}

// Tag implements Command.
func (*Upgrade) Tag() uint8 { return 30 }

// Code implements codec.Value.
func (u *Upgrade) Code(c *codec.Coder) {
	codec.Numbers(c, &u.Version)
	codec.Hash(&u.Fingerprint, c)
	codeWithMachine(c, u.Version, &u.Machine, &u.Spare)
}

func (u *Upgrade) String() string {
	if u.Machine != 0 {
		return fmt.Sprintf("enable version %d of the state machine; programs that lack it can no longer run a node, and this cannot be undone", u.Machine)
	}
	return fmt.Sprintf("enable protocol version %d (fingerprint %.8x); older builds can no longer run a node, and this cannot be undone", u.Version, u.Fingerprint[:])
}

func (u *Upgrade) run(d *Directory) error {
	switch {
	case u.Machine != 0:
		if err := d.CheckMachineUpgrade(u.Upgrade); err != nil {
			return err
		}
	case u.Version <= d.Protocol():
		return fmt.Errorf("protocol version %d is already in force", d.Protocol())
	case d.Upgrading():
		return errUnderWay(d.Upgrade())
	}
	d.put(upgradeRow, u)
	return nil
}

func errUnderWay(last *Upgrade) error {
	return fmt.Errorf("the upgrade to %s is under way; `tagma upgrade` shows what it waits for", last.Subject())
}

// exceeds reports whether the upgrade, which may be nil, enables more than some versions.
func (u *Upgrade) exceeds(protocolVersion, machineVersion int) bool {
	return u != nil && (u.Version > protocolVersion || u.Machine > machineVersion)
}

// Upgrading reports whether the last upgrade is not in force yet.
func (d *Directory) Upgrading() bool { return d.Upgrade().exceeds(d.Protocol(), d.MachineVersion()) }

// checkVersion refuses a command that the version in force does not have.
func (d *Directory) checkVersion(c Command) error {
	if _, upgrade := c.(*Upgrade); !upgrade && !protocol.Has(d.Protocol(), c.Feature()) {
		return fmt.Errorf("this command needs protocol version %d, and the cluster runs version %d; run `tagma upgrade`", c.Feature().Since(), d.Protocol())
	}
	return nil
}

// Support is the row that records that a node has marked its data directory for a
// version, so that no older build can run under its key.
type Support struct {
	Key     auth.PublicKey
	Version int
	Machine int // see protocol.Upgrade
	Spare   codec.Spare
}

// Code implements codec.Value.
func (s *Support) Code(c *codec.Coder) {
	codec.Hash(&s.Key, c)
	codec.Numbers(c, &s.Version)
	codeWithMachine(c, s.Version, &s.Machine, &s.Spare)
}

// Number is that of the upgrade that the node supports.
func (s *Support) Number() uint64 {
	return protocol.Upgrade{Version: s.Version, Machine: s.Machine}.Number()
}

// covers reports whether a node's row, which may be nil, shows that a key can run the last upgrade.
func (s *Support) covers(last *Upgrade, key auth.PublicKey) bool {
	return last == nil || s != nil && s.Key == key && s.Number() >= last.Number()
}

// Protocol returns the protocol version in force: 2 or higher.
func (d *Directory) Protocol() int {
	if tail := decodeRow[policyTail](d.peek(policyTailRow)); tail != nil {
		return tail.Protocol
	}
	return protocol.Directory.Since()
}

// Upgrade returns the last upgrade from protocol 2 or later, finished or not. It is nil
// if there was none, and then every build that accepts the genesis can run a node.
func (d *Directory) Upgrade() *Upgrade { return decodeRow[Upgrade](d.peek(upgradeRow)) }

// Supports reports whether a node is known to run a build that supports the last upgrade.
// Only such nodes get new seats.
func (d *Directory) Supports(n *Node) bool {
	return decodeRow[Support](d.peek(supportRow(n.ID))).covers(d.Upgrade(), n.Key)
}

// SetSupport records that a node supports the last upgrade.
func (d *Directory) SetSupport(n *Node) {
	u := d.Upgrade()
	d.put(supportRow(n.ID), &Support{Key: n.Key, Version: u.Version, Machine: u.Machine})
	d.unsettle()
}

// Activate puts the version of the last upgrade in force. It raises the policy's number,
// which a move's target must reach before it serves, so no keyspace sees the version fall [I14].
func (d *Directory) Activate() { d.activate(d.Upgrade().Upgrade) }

func (d *Directory) activate(u protocol.Upgrade) {
	p := d.Policy()
	if !protocol.Has(p.Protocol, protocol.Grants) && protocol.Has(u.Version, protocol.Grants) {
		for i, x := range p.Clients {
			p.Clients[i] = x.WithImpliedAdmin()
		}
	}
	p.Number, p.Protocol = p.Number+1, u.Version
	p.RaiseMachineVersion(u.Machine)
	p.Confirm = p.Number
	d.putPolicy(p)
}

// InheritUpgrade gives the first directory of a recovered cluster the last upgrade of the
// old one, which may be nil. The genesis stays at the older version, and the state is at
// the given one. An upgrade that was under way resumes. Such a genesis cannot name the
// old copy rate either.
func (d *Directory) InheritUpgrade(last *Upgrade, state int, copyRate int64) {
	if !last.exceeds(d.Protocol(), d.MachineVersion()) {
		return
	}
	d.put(upgradeRow, last)
	if reached := min(state, last.Version); reached > d.Protocol() { // perhaps by an earlier upgrade
		d.activate(protocol.Upgrade{Version: reached})
		p := d.Policy()
		p.CopyRate = copyRate
		d.putPolicy(p)
	}
}

// Protocol returns the protocol version in force: 2 or higher.
func (s *Snapshot) Protocol() int { return max(protocol.Directory.Since(), s.Policy.Protocol) }

// Upgrading reports whether the last upgrade is not in force yet.
func (s *Snapshot) Upgrading() bool {
	return s.Upgrade.exceeds(s.Protocol(), s.Policy.MachineVersion())
}

// Supports is Directory.Supports.
func (s *Snapshot) Supports(n *Node) bool { return s.keySupports(n.ID, n.Key) }

func (s *Snapshot) keySupports(id int, key auth.PublicKey) bool {
	var row *Support
	if id < len(s.support) {
		row = s.support[id]
	}
	return row.covers(s.Upgrade, key)
}

// UpgradeBlockers returns the nodes that have or will get a seat and are not known to
// support the last upgrade, ascending. A replaced key counts until it has left its seats.
func (s *Snapshot) UpgradeBlockers() (ids []int) {
	for _, n := range s.Nodes {
		if len(n.Groups) > 0 && !s.Supports(n) {
			ids = append(ids, n.ID)
		}
	}
	for _, g := range s.LiveGroups() {
		for _, seats := range []Seats{g.Seats, g.Orders.Step.Next} {
			for seat, id := range seats.Nodes {
				if !s.keySupports(id, seats.Members.Nodes[seat].Key) {
					ids = append(ids, id)
				}
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
