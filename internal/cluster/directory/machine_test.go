package directory

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func machineUpgrade(protocolVersion, machine int) *Upgrade {
	return &Upgrade{Upgrade: protocol.Upgrade{Version: protocolVersion, Machine: machine}}
}

// Released builds must find the machine's version in a spare field, and it must mean nothing under their protocol versions.
func TestMachineVersionLiesInASpareField(t *testing.T) {
	for version, want := range map[int]int{protocol.V5: 0, protocol.V6: 0x102} {
		raw := codec.Encode(&Upgrade{Upgrade: protocol.Upgrade{Version: version}, Spare: "\x01\x02rest"})
		if u := decodeRow[Upgrade](raw); u.Machine != want || !bytes.Equal(codec.Encode(u), raw) {
			t.Errorf("under protocol %d, the upgrade is %+v", version, u)
		}
	}
	grant := RestoreGrant{Target: "jobs"}
	for _, machine := range []int{1, 2} {
		p := FirstPolicy(protocol.V6)
		p.RaiseMachineVersion(machine)
		p.Spare = codec.Spare(codec.Encode(&StagedRestore{RestoreGrant: grant}))
		if got := decodeRow[Policy](codec.Encode(&p)); got.MachineVersion() != machine || got.Staging() != grant {
			t.Errorf("machine version %d becomes %d, with the grant %+v", machine, got.MachineVersion(), got.Staging())
		}
	}
}

func TestMachineUpgradesComeOneAtATime(t *testing.T) {
	d, node := Edit(Memory{}, 0), &Node{}
	expect := func(u *Upgrade, want string) {
		t.Helper()
		if err := u.run(d); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Fatalf("%s: got %v, want %q", u, err, want)
		}
	}
	first := FirstPolicy(protocol.V5)
	d.putPolicy(&first)
	d.put(HeadRow, &Head{})
	expect(machineUpgrade(protocol.V6, 2), "needs protocol version 6")
	expect(machineUpgrade(protocol.V6, 0), "")
	d.SetSupport(node)
	d.Activate()
	for _, version := range []int{2, 4} {
		before := d.MachineVersion()
		expect(machineUpgrade(protocol.V6, version), "")
		expect(machineUpgrade(protocol.V6, version+1), "is under way")
		if d.Supports(node) || d.MachineVersion() != before {
			t.Fatalf("version %d is supported or in force at once", version)
		}
		d.SetSupport(node)
		if d.Activate(); !d.Supports(node) || d.MachineVersion() != version || d.Upgrading() {
			t.Fatalf("version %d is in force, want %d", d.MachineVersion(), version)
		}
		expect(machineUpgrade(protocol.V6, version), "already in force")
	}
}

func TestRecoveredDirectoryResumesAMachineUpgrade(t *testing.T) {
	for state, pending := range map[int]bool{1: true, 2: true, 3: false, 4: false} {
		d, first := Edit(Memory{}, 0), FirstPolicy(protocol.V6)
		d.putPolicy(&first)
		d.InheritUpgrade(machineUpgrade(protocol.V6, 3), protocol.V6, 0)
		if d.InheritMachineVersion(state); d.MachineVersion() != state || d.Upgrading() != pending {
			t.Errorf("a state of version %d gives version %d, and upgrading is %v", state, d.MachineVersion(), d.Upgrading())
		}
		if got := d.Upgrade().Machine; got != max(3, state) {
			t.Errorf("with a state of version %d, nodes must support version %d to get seats", state, got)
		}
	}
}
