package control

import "github.com/tagma-db/tagma/internal/cluster/protocol"

// Each Op names the feature that it belongs to.

func (*Version) Feature() protocol.Feature       { return protocol.Directory }
func (*Renew) Feature() protocol.Feature         { return protocol.Directory }
func (*ListKeyspaces) Feature() protocol.Feature { return protocol.Directory }
func (*Backup) Feature() protocol.Feature        { return protocol.Directory }
func (*Enable) Feature() protocol.Feature        { return protocol.ProposedUpgrades }
func (*BackedUp) Feature() protocol.Feature      { return protocol.BackupRecords }
func (*HoldParts) Feature() protocol.Feature     { return protocol.Transactions }
func (*ListEvents) Feature() protocol.Feature    { return protocol.History }
func (*Notify) Feature() protocol.Feature        { return protocol.Transactions }
func (*GetPolicy) Feature() protocol.Feature     { return protocol.PolicyChanges }
func (*Attest) Feature() protocol.Feature        { return protocol.OnlineRecovery }
func (*Restore) Feature() protocol.Feature       { return protocol.Restores }
func (*Stage) Feature() protocol.Feature         { return protocol.StagedRestores }
func (*SteerRestore) Feature() protocol.Feature  { return protocol.StagedRestores }
func (*RestoreEnded) Feature() protocol.Feature  { return protocol.Restores }
func (*GetLieProof) Feature() protocol.Feature   { return protocol.Convictions }

// Feature implements Op.
func (x *Submit) Feature() protocol.Feature {
	if x.Quiet {
		return protocol.Later(x.Command.Feature(), protocol.PolicyChanges)
	}
	return x.Command.Feature()
}

// Feature implements Op.
func (w *Witness) Feature() protocol.Feature {
	f := protocol.Directory
	for i := range w.Statements {
		f = protocol.Later(f, topicFeatures[w.Statements[i].Topic])
	}
	return f
}

var topicFeatures = [topicEnd]protocol.Feature{
	TopicPolicy:       protocol.Directory,
	TopicOrders:       protocol.Directory,
	TopicReady:        protocol.Directory,
	TopicPage:         protocol.Directory,
	TopicAck:          protocol.Directory,
	TopicStatus:       protocol.Directory,
	TopicHealth:       protocol.Directory,
	TopicPlan:         protocol.Directory,
	TopicSupport:      protocol.ProposedUpgrades,
	TopicActivate:     protocol.ProposedUpgrades,
	TopicClock:        protocol.ClockRecovery,
	TopicTraffic:      protocol.Balancing,
	TopicReport:       protocol.Balancing,
	TopicDisk:         protocol.Balancing,
	TopicPolicyChange: protocol.PolicyChanges,
	TopicQuotas:       protocol.SharedQuotas,
	TopicCheckpoints:  protocol.LazyBoundaries,
	TopicProof:        protocol.Convictions,
	TopicRemoval:      protocol.Convictions,
	TopicRotation:     protocol.Convictions,
	TopicRollback:     protocol.Rollbacks,
}
