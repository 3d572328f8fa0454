package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// requireSince checks that groups know an operation from a version on, and in no earlier one.
func requireSince(t *testing.T, op control.Op, since int) {
	t.Helper()
	if got := op.Feature().Since(); got != since {
		t.Errorf("%T%+v declares version %d, want %d", op, op, got, since)
	}
	for version := protocol.V2; version <= protocol.Newest; version++ {
		h := foundedAt(t, 0, version)
		if _, err := h.decode(h.e, control.EncodeOp(0, op)); (err == nil) != (version >= since) {
			t.Errorf("%T%+v of version %d gives %v under version %d", op, op, since, err, version)
		}
	}
}

func TestOperationsAreMalformedBeforeTheirVersion(t *testing.T) {
	for _, op := range control.Ops() {
		switch op.(type) {
		case *control.Version, *control.Renew, *control.Witness, *control.ListKeyspaces, *control.Backup:
			requireSince(t, op, protocol.V2)
		case *control.RestoreEnded, *control.GetPolicy, *control.Attest, *control.Notify, *control.HoldParts:
			requireSince(t, op, protocol.V3)
		case *control.BackedUp:
			requireSince(t, &control.BackedUp{BackupRecord: directory.BackupRecord{Time: 1, Groups: 1}}, protocol.V3)
		case *control.Restore:
			requireSince(t, &control.Restore{Keyspace: []byte("k")}, protocol.V3)
		case *control.Stage:
			requireSince(t, &control.Stage{Restore: control.Restore{Keyspace: []byte("k")}}, protocol.V4)
		case *control.SteerRestore:
			requireSince(t, op, protocol.V4)
		case *control.GetLieProof:
			requireSince(t, op, protocol.V6)
		case *control.ListEvents:
			requireSince(t, &control.ListEvents{EventQuery: directory.EventQuery{Limit: 1}}, protocol.V3)
		case *control.Submit:
			requireSince(t, &control.Submit{Proposal: directory.Proposal{Command: &directory.Resize{}}}, protocol.V2)
			requireSince(t, &control.Submit{Proposal: directory.Proposal{Command: &directory.Resize{}}, Quiet: true}, protocol.V3)
			requireSince(t, &control.Submit{Proposal: directory.Proposal{Command: &directory.AbortMove{}}}, protocol.V3)
		case *control.Enable: // the consents in it prove that every member knows it
		default:
			t.Errorf("add the first version of %T to this test", op)
		}
	}
}

func TestTopicsAreMalformedBeforeTheirVersion(t *testing.T) {
	witness := func(topic control.Topic) control.Op {
		old := control.NewStatement(control.TopicPolicy, 0, 1, nil)
		return &control.Witness{Statements: []control.Statement{old, control.NewStatement(topic, 0, 1, nil), old}}
	}
	var topic control.Topic
	for i, last := range []control.Topic{control.TopicPlan, control.TopicPolicyChange, control.TopicCheckpoints, control.TopicCheckpoints, control.TopicRotation, control.TopicRollback} {
		for ; topic <= last; topic++ {
			requireSince(t, witness(topic), protocol.V2+i)
		}
	}
	if _, err := control.DecodeOp(0, control.EncodeOp(0, witness(topic))); err == nil {
		t.Errorf("add the first version of topic %d to this test", topic)
	}
}
