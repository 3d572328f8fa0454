package node

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// ErrOtherVersion is wrapped by the error of a node whose data directory, or
// whose group, needs another build of Tagma. If its protocol version is too old, see [NewCluster].Migrate.
var ErrOtherVersion = protocol.ErrOtherVersion

// versions is a node's part in an upgrade: it reports what the build supports,
// consents to an operator's order, and keeps FORMAT from falling behind the state.
// The loop lock guards it.
type versions struct {
	dir      string
	signer   auth.Signer
	build    string // see buildOf
	log      *slog.Logger
	active   int    // version that was last logged
	required int    // version that FORMAT requires
	refused  string // why it last failed to support an upgrade

	machines         protocol.MachineRange // that the program supports
	activeMachine    int                   // like active
	directoryMachine int                   // in force, by the node's copy of the directory
	requiredMachine  int                   // by FORMAT
}

// checkMachine refuses a program that lacks a version of its machine that the directory is marked for,
// or that the cluster runs. Each replica finds out whether its log needs an older one.
func checkMachine(m machine.Machine, f *folder) error {
	supported := protocol.MachineRangeOf(m)
	if !supported.Valid() {
		return advice.Refuse(fmt.Sprintf("return 1 ≤ oldest ≤ newest ≤ %d from MachineVersions", machine.MaxVersion),
			"the state machine claims versions %d to %d", supported.Oldest, supported.Newest)
	}
	if needed := max(f.RequiresMachine, f.Directory.Policy.MachineVersion()); needed > supported.Newest {
		return fmt.Errorf("%s: %w", f.Path, supported.Check(needed))
	}
	return nil
}

// observe notes the versions of the executed state. A new member learns of an
// earlier upgrade only this way.
func (v *versions) observe(active, activeMachine int) error {
	if active > v.active {
		v.active = active
		v.log.Info("protocol version in force", "version", active)
	}
	if activeMachine > v.activeMachine {
		if v.activeMachine = activeMachine; v.machines.Newest > 1 {
			v.log.Info("machine version in force", "version", activeMachine)
		}
	}
	return v.require(active, activeMachine)
}

// follow fails once the directory shows a version of the machine that the program is too old for.
func (v *versions) follow(p *directory.Policy) error {
	if v.directoryMachine = p.MachineVersion(); v.directoryMachine > v.machines.Newest {
		return v.machines.Check(v.directoryMachine)
	}
	return nil
}

func (v *versions) require(version, machineVersion int) error {
	if version <= v.required && machineVersion <= v.requiredMachine {
		return nil
	}
	u := datadir.ThisBuild(version)
	if machineVersion > v.requiredMachine {
		u.Machine = machineVersion
	}
	if err := files.Require(v.dir, u); err != nil {
		return fmt.Errorf("cannot record %s: %w", u.Subject(), err)
	}
	v.required, v.requiredMachine = max(v.required, version), max(v.requiredMachine, machineVersion)
	v.log.Info("older builds can no longer open the data directory", "protocol", v.required, "machine", v.requiredMachine)
	return nil
}

// prepare marks the data directory for an upgrade that this build supports. The program must also
// have the version of the machine that runs until then.
func (v *versions) prepare(u protocol.Upgrade) error {
	switch {
	case !fingerprint.Known(u.Version):
		return fmt.Errorf("its build supports only protocol version %d", protocol.Newest)
	case u.Fingerprint != fingerprint.Of(u.Version):
		return fmt.Errorf("its build computes different state roots for protocol version %d", u.Version)
	case u.Machine != 0 && (!v.machines.Has(u.Machine) || !v.machines.Has(max(v.activeMachine, v.directoryMachine))):
		return fmt.Errorf("its program supports only machine %s", v.machines)
	}
	return v.require(u.Version, u.Machine)
}

// support is multihost.Options.Require. It logs each cause of failure once.
func (v *versions) support(u protocol.Upgrade) bool {
	err := v.prepare(u)
	if err != nil && err.Error() != v.refused {
		v.refused = err.Error()
		v.log.Error("this node cannot take part in the cluster's upgrade, and gets no new seats", "upgrade", u.Subject(), "cause", err)
	}
	return err == nil
}

// answer returns the node's status for a query or an order, and nil for anything else.
func (v *versions) answer(cfg *message.Config, h *host.Host, op []byte) []byte {
	status := protocol.Status{Active: h.Protocol(), Fingerprints: fingerprint.All(), Build: v.build, ActiveMachine: h.MachineVersion(), Machines: v.machines}
	if s := h.Plane().State(); s != nil {
		status.LastCommand = s.LastCommand(h.Plane().Env())
	}
	if string(op) != protocol.Query {
		var err error
		if status.Consent, err = v.consent(cfg, h.Plane(), op); errors.Is(err, wire.ErrMalformed) {
			return nil
		} else if err != nil {
			status.Refusal = err.Error()
		}
	}
	return status.Encode()
}

// consent signs the upgrade that the operators have ordered, by a proposal that group 0 would execute now.
func (v *versions) consent(cfg *message.Config, plane host.Plane, order []byte) ([]byte, error) {
	if _, tag := control.PeekOp(order); tag != control.TagEnable || plane.State() == nil {
		return nil, wire.ErrMalformed
	}
	upgrade, err := plane.State().OpenOrder(plane.Env(), order, time.Now().UnixMilli())
	if err == nil {
		err = v.prepare(upgrade)
	}
	if err != nil {
		return nil, err
	}
	return protocol.Group{Cluster: cfg.Cluster, ID: cfg.Group, Epoch: cfg.Epoch}.Consent(upgrade, v.signer), nil
}

func (r *replica) query(op []byte) []byte {
	if answer, ok := r.node.machine.answers[string(op)]; ok {
		return answer
	}
	return r.node.versions.answer(r.cfg, r.host, op)
}
