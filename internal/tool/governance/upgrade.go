package governance

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/machine"
)

// Upgrade is one run of `tagma upgrade`.
type Upgrade struct {
	*Change
	Enable bool // otherwise it only reports, or writes a proposal
	To     int  // the version; 0 for the newest that all nodes support

	Machine int // if not 0, the version of the machine to enable instead; it needs no Enable
}

// olderTools names what stops working with an upgrade: a binary cannot read a state of a version that it lacks.
const olderTools = "older binaries cannot take, verify or restore backups of the new version, so scheduled backups need this binary; nodes of that version refuse the clients and gateways of the previous release"

// NewUpgrade starts from a view of the directory, so that it can report without a quorum.
func NewUpgrade(conn *admin.Conn, view *directory.Snapshot, o Options) *Upgrade {
	return &Upgrade{Change: &Change{Before: view, Report: Report{Format: 1}, options: o, conn: conn}}
}

// UpgradeReport is the output of `upgrade -w json`. A version of 0 is unknown.
type UpgradeReport struct {
	Format    int           `json:"format"`
	Protocol  int           `json:"protocol"`  // in force
	Supported int           `json:"supported"` // by all nodes
	Upgraded  bool          `json:"upgraded"`  // by this command
	Nodes     []UpgradeNode `json:"nodes"`     // by id
	// Pending is the version of an upgrade that has started and is not in force, or 0.
	Pending  int   `json:"pending"`
	WaitsFor []int `json:"waits_for,omitempty"` // the nodes that hold it up

	MachineVersion int `json:"machine_version"` // in force in all groups
	PendingMachine int `json:"pending_machine"` // like Pending

	Notes      []string `json:"notes,omitempty"` // what to replace for the upgrade
	Conclusion string   `json:"-"`               // for people
}

// UpgradeNode is what one node's binary supports.
type UpgradeNode struct {
	ID        int    `json:"id"`
	Address   string `json:"address"`
	Supported int    `json:"supported"`
	Build     string `json:"build"`

	MachineVersions protocol.MachineRange `json:"machine_versions"`
}

// surveyVersions asks the members of all groups, and also returns their answers by node.
func surveyVersions(ctx context.Context, conn *admin.Conn, v *directory.Snapshot) (*UpgradeReport, map[int]client.MemberVersion) {
	groups, byNode := v.LiveGroups(), map[int]client.MemberVersion{}
	answers := health.EachGroup(groups, func(g *directory.Group) client.Versions { return conn.Group(g.ID).ControlPlane().Versions(ctx) })
	report := &UpgradeReport{Format: 1, Supported: client.NewestProtocol()}
	for i, versions := range answers {
		if active := versions.Active(); active != 0 {
			report.Protocol = min(cmp.Or(report.Protocol, active), active)
			report.MachineVersion = min(cmp.Or(report.MachineVersion, machine.MaxVersion), versions.ActiveMachine())
		}
		roster := conn.Roster(groups[i].ID)
		for seat, m := range versions {
			if id := roster.Node(seat); byNode[id].Supported == 0 {
				byNode[id] = m
			}
		}
	}
	for _, n := range health.Nodes(v) {
		m, seated := byNode[n.ID]
		report.Nodes = append(report.Nodes, UpgradeNode{n.ID, n.Address, m.Supported, m.Build, health.MachineRangeOf(m)})
		if seated {
			report.Supported = min(report.Supported, m.Supported)
		}
	}
	if v.Upgrading() {
		if report.PendingMachine, report.WaitsFor = v.Upgrade.Machine, v.UpgradeBlockers(); report.PendingMachine == 0 {
			report.Pending = v.Upgrade.Version
		}
	}
	return report, byNode
}

// Run reports the versions, and takes the next step that the options ask for. If it has
// written a proposal, the report is nil and the Change has the result.
func (u *Upgrade) Run(ctx context.Context) (*UpgradeReport, error) {
	report, byNode := surveyVersions(ctx, u.conn, u.Before)
	if report.Protocol == 0 {
		return nil, advice.Refuse("start the nodes, or see `tagma status`", "too few nodes answer to tell the protocol version")
	}
	if u.Machine != 0 {
		return u.runMachine(ctx, report, byNode)
	}
	last := u.Before.Upgrade
	started := last != nil && report.Protocol < last.Version || u.Before.Upgrading()
	target := cmp.Or(u.To, max(report.Supported, report.Protocol+1))
	switch {
	case u.Proposes() && started:
		return nil, advice.Refuse("follow it with `tagma upgrade`", "the upgrade to %s has already started, so no proposal was written", shortSubject(last))
	case u.Proposes() && (target > client.NewestProtocol() || target <= report.Protocol):
		return nil, advice.Refuse("see `tagma upgrade`", "protocol version %d is already in force, so no proposal was written", report.Protocol)
	case started:
		return u.resume(ctx, report, last)
	case target > client.NewestProtocol() && commonMachineVersion(byNode) > report.MachineVersion:
		return report.concluding(fmt.Sprintf("next: enable machine version %d with `tagma upgrade --machine %[1]d`; this cannot be undone", commonMachineVersion(byNode))), nil
	case target > client.NewestProtocol():
		return report.concluding("this binary knows no newer version" + u.removalStep()), nil
	case target <= report.Protocol:
		return report.concluding("there is nothing to enable"), nil
	}
	plane := u.conn.Group(0).ControlPlane()
	order, err := plane.CheckUpgrade(byNode, target)
	report.Notes = []string{olderTools}
	switch next := "tagma upgrade --yes"; {
	case err != nil && (u.Enable || u.Proposes()):
		return nil, err
	case err != nil:
		return report.concluding(fmt.Sprintf("version %d cannot be enabled yet: %v", target, err)), nil
	case u.Proposes():
		u.Report.Notes = report.Notes
		return nil, u.execute(ctx, &directory.Upgrade{Upgrade: order})
	case !u.Enable:
		if u.Before.Head.Threshold > 1 {
			next = "tagma upgrade --propose FILE"
		}
		if u.To != 0 {
			next += fmt.Sprintf(" --to %d", u.To)
		}
		return report.concluding(fmt.Sprintf("%s\nnext: enable version %d with `%s`; this cannot be undone", olderTools, target, next)), nil
	}
	signer, err := u.soleOperator(u.Before.Head)
	if err != nil {
		return nil, err
	}
	command := &directory.Upgrade{Upgrade: order}
	p, err := u.conn.Approve(u.Before, command, signer)
	if err == nil {
		err = u.conn.Submit(ctx, p)
	}
	if err != nil {
		return nil, err
	}
	return u.await(ctx, report, command)
}

// resume reports on an upgrade that has started, and with --yes waits for it.
func (u *Upgrade) resume(ctx context.Context, report *UpgradeReport, started *directory.Upgrade) (*UpgradeReport, error) {
	if u.Enable && started.Machine != 0 {
		return u.awaitMachine(ctx, report, started)
	} else if u.Enable {
		return u.await(ctx, report, started)
	}
	remaining, err := Remaining(u.conn.WithPolicies(ctx, u.Before), started)
	if err != nil {
		return nil, err
	}
	conclusion := fmt.Sprintf("the upgrade to %s has started, and %s", shortSubject(started), cmp.Or(remaining, "is about to finish"))
	if len(report.WaitsFor) > 0 {
		conclusion += "\nnext: start those nodes with this release, or replace or drain them"
	}
	return report.concluding(conclusion), nil
}

// await waits, until the timeout, for every group to run the version.
func (u *Upgrade) await(ctx context.Context, report *UpgradeReport, started *directory.Upgrade) (*UpgradeReport, error) {
	ctx, cancel := sshagent.WithTimeout(ctx, u.options.Timeout)
	defer cancel()
	if err := Wait(ctx, u.conn, started, u.showProgress(ctx)); err != nil {
		return nil, err
	}
	report.Notes = []string{olderTools}
	conclusion := fmt.Sprintf("upgraded from version %d\n%s", report.Protocol, olderTools) + u.removalStep()
	report.Protocol, report.Upgraded, report.Pending, report.WaitsFor = started.Version, true, 0, nil
	return report.concluding(conclusion), nil
}

// removalStep returns a last line for a cluster that does not remove liars.
func (u *Upgrade) removalStep() string {
	if u.Before.Removals.Enabled {
		return ""
	}
	return "\nnext: let the cluster remove lying nodes with `tagma config set remove-liars on`; that needs one more node than a group has members"
}

func (r *UpgradeReport) concluding(text string) *UpgradeReport {
	r.Conclusion = text
	return r
}

// shortSubject leaves out the word that goes without saying in this command.
func shortSubject(u *directory.Upgrade) string { return strings.TrimPrefix(u.Subject(), "protocol ") }
