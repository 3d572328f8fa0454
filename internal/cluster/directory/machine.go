package directory

import (
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// MachineUpgrade is the command for an Upgrade with a Machine. It has a tag of its own, because
// released builds skip that field, and would show an operator a protocol upgrade to sign.
type MachineUpgrade struct{ Upgrade }

// Tag implements Command.
func (*MachineUpgrade) Tag() uint8 { return 31 }

// Command returns the only command that may start the upgrade.
func (u *Upgrade) Command() Command {
	if u.Machine != 0 {
		return &MachineUpgrade{*u}
	}
	return u
}

// UpgradeOf returns the upgrade in a command of either kind, and nil for any other command.
func UpgradeOf(c Command) *Upgrade {
	if x, ok := c.(*MachineUpgrade); ok {
		return &x.Upgrade
	}
	u, _ := c.(*Upgrade)
	return u
}

// codeWithMachine codes the spare field of a value that names a protocol version. From
// protocol.MachineVersions on, a machine version above 1 takes its first two bytes, where released
// clients skip it. machine is 0 otherwise. What else a policy keeps there begins with two zero bytes.
//
// Under an earlier version the field means nothing, as it does to that version's release.
func codeWithMachine(c *codec.Coder, version int, machine *int, spare *codec.Spare) {
	if !c.Reading() && *machine != 0 {
		whole := codec.Spare(binary.BigEndian.AppendUint16(nil, uint16(*machine))) + *spare
		whole.Code(c)
		return
	}
	spare.Code(c)
	if !c.Reading() || len(*spare) < 2 || !protocol.Has(version, protocol.MachineVersions) {
		return
	}
	if n := binary.BigEndian.Uint16([]byte(*spare)); n > 1 {
		*machine, *spare = int(n), (*spare)[2:]
	}
}

// MachineVersion returns the version of the machine's logic that is in force.
func (t *policyTail) MachineVersion() int { return max(1, t.machine) }

// RaiseMachineVersion sets the version, unless it is as high already. The policy must have protocol.MachineVersions.
func (t *policyTail) RaiseMachineVersion(version int) {
	if version > t.MachineVersion() {
		t.machine = version
	}
}

// MachineVersion returns the version of the machine's logic that is in force.
func (d *Directory) MachineVersion() int {
	if tail := decodeRow[policyTail](d.peek(policyTailRow)); tail != nil {
		return tail.MachineVersion()
	}
	return 1
}

// CheckMachineUpgrade says why an upgrade of the machine cannot start now.
func (d *Directory) CheckMachineUpgrade(u protocol.Upgrade) error {
	switch last := d.Upgrade(); {
	case u.Version != d.Protocol():
		return fmt.Errorf("this upgrade of the machine needs protocol version %d, and the cluster runs version %d; see `tagma upgrade`", u.Version, d.Protocol())
	case u.Machine <= d.MachineVersion():
		return fmt.Errorf("machine version %d is already in force", d.MachineVersion())
	case d.Upgrading():
		return errUnderWay(last)
	}
	return nil
}

// InheritMachineVersion gives the first directory of a recovered cluster the version of its state,
// which the genesis does not name. It follows InheritUpgrade, and reports whether the policy has changed.
func (d *Directory) InheritMachineVersion(state int) bool {
	if state <= d.MachineVersion() || !protocol.Has(d.Protocol(), protocol.MachineVersions) {
		return false
	}
	if last := d.Upgrade(); last != nil && last.Machine != 0 && last.Machine < state {
		last.Machine = state // a program that has dropped the earlier version could not declare support, and would get no seats
		d.put(upgradeRow, last)
	}
	d.activate(protocol.Upgrade{Version: d.Protocol(), Machine: state})
	return true
}
