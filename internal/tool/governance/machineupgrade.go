package governance

import (
	"context"
	"fmt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/machine"
)

// olderPrograms names what stops working with an upgrade of the machine.
const olderPrograms = "programs that lack the new machine version can no longer run a node, verify a read, or recover the cluster"

// runMachine enables Upgrade.Machine, or writes the proposal for that. If that upgrade has started, it waits for it.
func (u *Upgrade) runMachine(ctx context.Context, report *UpgradeReport, byNode map[int]client.MemberVersion) (*UpgradeReport, error) {
	// Until a recovered cluster has its first checkpoint, the directory shows the versions of the genesis.
	last, inForce := u.Before.Upgrade, max(u.Before.Policy.MachineVersion(), report.MachineVersion)
	started := last != nil && last.Machine == u.Machine
	switch {
	case u.Machine < inForce:
		return nil, advice.Refuse("release a later version that undoes the change", "machine version %d is in force, and a version cannot be lowered", inForce)
	case u.Proposes() && (started || u.Machine == inForce):
		return nil, advice.Refuse("see `tagma upgrade`", "machine version %d has already been enabled, so no proposal was written", u.Machine)
	case started && (u.Machine > inForce || report.MachineVersion < inForce):
		return u.awaitMachine(ctx, report, last)
	case u.Machine == inForce:
		return report.concluding("there is nothing to enable"), nil
	case u.Before.Upgrading():
		return nil, advice.Refuse("see `tagma upgrade`", "the upgrade to %s is under way", last.Subject())
	}
	order, err := client.ControlPlane{}.CheckMachineUpgrade(byNode, max(u.Before.Protocol(), report.Protocol), u.Machine)
	if err != nil {
		return nil, err
	}
	upgrade := &directory.Upgrade{Upgrade: order}
	if u.Proposes() {
		u.Report.Notes = []string{olderPrograms}
		return nil, u.execute(ctx, upgrade.Command())
	}
	signer, err := u.soleOperator(u.Before.Head)
	if err != nil {
		return nil, err
	}
	p, err := u.conn.Approve(u.Before, upgrade.Command(), signer)
	if err != nil {
		return nil, err
	}
	if err := u.conn.Submit(ctx, p); err != nil {
		return nil, err
	}
	return u.awaitMachine(ctx, report, upgrade)
}

// awaitMachine waits, until the timeout, for every group to run the version.
func (u *Upgrade) awaitMachine(ctx context.Context, report *UpgradeReport, started *directory.Upgrade) (*UpgradeReport, error) {
	ctx, cancel := sshagent.WithTimeout(ctx, u.options.Timeout)
	defer cancel()
	if err := Wait(ctx, u.conn, started, u.showProgress(ctx)); err != nil {
		return nil, err
	}
	conclusion := fmt.Sprintf("upgraded from machine version %d\n%s", report.MachineVersion, olderPrograms)
	report.Notes = []string{olderPrograms}
	report.MachineVersion, report.Upgraded, report.PendingMachine, report.WaitsFor = started.Machine, true, 0, nil
	return report.concluding(conclusion), nil
}

// commonMachineVersion returns the newest version that all nodes support, or 0 if one has not answered.
func commonMachineVersion(byNode map[int]client.MemberVersion) int {
	newest := machine.MaxVersion
	for _, m := range byNode {
		newest = min(newest, m.NewestMachine)
	}
	return newest
}

// Versioned reports whether the cluster's machine is known to have more than its first version.
func (r *UpgradeReport) Versioned() bool {
	newest := r.MachineVersion
	for _, n := range r.Nodes {
		newest = max(newest, n.MachineVersions.Newest)
	}
	return newest > 1
}
