package exec

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// tell has the group's only member state a fact. Other requests may follow in the same slot.
func (l *restoring) tell(topic control.Topic, number uint64, fact codec.Value, then ...*message.Request) {
	l.sessions++
	op := control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{control.NewStatement(topic, 0, number, codec.Encode(fact))}})
	first := message.NewRequest(l.epoch.Config, directorytest.Signer(1), message.Request{Session: sessionAt(l.wall, l.sessions), Number: 1, Keyspace: pbft.ClusterKeyspace}, [][]byte{op})
	l.batch(append([]*message.Request{first}, then...)...)
}

func (l *restoring) grantStaging(grant directory.RestoreGrant, then ...*message.Request) {
	p := *l.Control().Policy
	p.Number, p.Threshold, p.Protocol = p.Number+1, 1, l.Protocol()
	p.Restore, p.Spare = directory.RestoreGrant{}, codec.Spare(codec.Encode(&directory.StagedRestore{RestoreGrant: grant}))
	l.tell(control.TopicPolicy, p.Number, &p, then...)
}

// phases orders tasks, and reports whether the last has ended in its first slot.
func (l *restoring) phases(phases ...directory.RestorePhase) (done bool) {
	for _, phase := range phases {
		number := l.Control().Orders.Number + 1
		l.tell(control.TopicOrders, number, &directory.Orders{Number: number, Task: directory.RestoreTask{ID: l.begin.ID, Phase: phase, Keyspaces: 1}.Task(number)})
	}
	_, pending := l.Control().Restore()
	return !pending
}

func newStaging(t *testing.T) *restoring {
	l := newRestoring(t)
	l.grantStaging(l.Control().Policy.Restore)
	l.step(l.operator, l.begin, "not approved") // that would delete the keyspace
	l.staged = true
	return l
}

func newUploaded(t *testing.T) *restoring {
	l := newStaging(t)
	l.step(l.operator, l.begin, "")
	l.load(l.pages)
	return l
}

func (l *restoring) backupMark() (r control.Held) {
	codec.MustDecode(l.run(l.operator, pbft.ClusterKeyspace, control.EncodeOp(1, &control.HoldParts{})), &r)
	return r
}

func TestStagingTakesOnlyAndAllTheApprovedRows(t *testing.T) {
	l := newStaging(t)
	l.step(l.client, l.begin, "operator's key")
	l.step(l.operator, l.pages[0], "not approved")
	l.step(l.operator, l.begin, "")
	l.step(l.operator, l.pages[1], "not the next page")
	l.load(l.pages[:len(l.pages)-1])
	if l.phases(directory.RestoreChecking) || l.Due() != 0 {
		t.Fatalf("the check of an incomplete upload has ended, or wants a slot at %d", l.Due())
	}
	l.load(l.pages[len(l.pages)-1:])
	l.require("key", "newer")
	l.phases(directory.RestoreClosing, directory.RestoreSwitching)
	l.require("key", "saved")

	l.kv(kv.Put{Key: []byte("key"), Value: []byte("later")})
	l.step(l.operator, l.begin, "")
	l.phases(directory.RestoreSwitching) // as a recovered group is told again
	l.require("key", "later")
}

func TestStagedSwitchTakesStepsThatNobodyCanStopOrBackUp(t *testing.T) {
	l := newUploaded(t)
	for i := range 100 {
		var txn kv.Txn
		for j := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, i, j), Value: []byte("newer")})
		}
		l.kv(txn)
	}
	before := l.backupMark()
	if l.phases(directory.RestoreChecking, directory.RestoreClosing); before.Locked || !l.backupMark().Locked || !l.Deleting([]byte("space")) {
		t.Error("backups must go on during the upload, and wait with verified reads once the keyspace is closed")
	}
	if l.phases(directory.RestoreSwitching) {
		t.Fatal("one slot has deleted 20,000 rows")
	}
	l.staged = false
	l.do(control.RestoreCancel, "is replacing")
	l.grantStaging(directory.RestoreGrant{})
	l.batch()
	l.require("key", "saved")
	l.require("99 99", "")
	if after := l.backupMark(); after.Locked || after.LastPart == before.LastPart {
		t.Errorf("a backup cannot tell %+v from %+v", after, before)
	}
	rows, usage := l.Keyspace([]byte("space"))
	rows.Scan(nil, nil, func(key, value []byte) bool {
		usage.Bytes -= int64(len(key) + len(value))
		return true
	})
	if usage.Bytes != 0 {
		t.Errorf("the size is wrong by %d bytes", usage.Bytes)
	}
}

func TestStagedCancellationKeepsLeasesAndLeavesNoPages(t *testing.T) {
	l := newUploaded(t)
	l.kv(kv.Grant{ID: 2, TTL: 5})
	l.kv(kv.Put{Key: []byte("held"), Value: []byte("newer"), Lease: 2})
	l.phases(directory.RestoreChecking, directory.RestoreClosing)
	for range 30 {
		l.wall += 1000
		l.require("held", "refused")
	}
	if due := l.Due(); due != 0 {
		t.Errorf("a closed keyspace wants a slot at %d", due)
	}
	l.tell(control.TopicOrders, 3, &directory.Orders{Number: 3}) // a recovered group has no task
	l.require("held", "refused")
	l.phases(directory.RestoreCancelled)
	l.grantStaging(directory.RestoreGrant{})
	l.require("held", "newer")
	for range 62 { // the grace period after a long outage
		l.wall += 1000
		l.require("key", "newer")
	}
	l.require("held", "")
	l.track().scopeOf(sha256.Sum256([]byte("space")), partSessions).Scan(restoreKey, nil, func(key, _ []byte) bool {
		t.Errorf("row %x is left", key)
		return false
	})
}

// A recovered cluster starts with the policy of its genesis, which may be older than an upgrade.
func TestStagedRestoreEndsUnderThePolicyOfAnOlderGenesis(t *testing.T) {
	for outcome, want := range map[directory.RestorePhase]string{directory.RestoreSwitching: "saved", directory.RestoreCancelled: "newer"} {
		l := newUploaded(t)
		l.phases(directory.RestoreChecking, directory.RestoreClosing)
		p := *l.Control().Policy
		p.Number, p.Protocol, p.Spare = p.Number+1, protocol.V3, ""
		l.tell(control.TopicPolicy, p.Number, &p)
		l.phases(outcome)
		l.grantStaging(directory.RestoreGrant{})
		if got, locked := l.value("key"), l.backupMark().Locked; got != want || locked {
			t.Errorf("%s: the key is %q, want %q; backups wait: %t", outcome, got, want, locked)
		}
	}
}

func TestStagedPremiseSeesTheLastRequestBeforeTheClose(t *testing.T) {
	for _, c := range []struct {
		premise directory.RestorePremise
		last    kv.Op
		holds   bool
	}{
		{directory.EmptyTarget, kv.Put{Key: []byte("late")}, false},
		{directory.SameAccess, kv.Put{Key: []byte("late")}, true},
		{directory.SameAccess, kv.Access{Do: kv.RoleDelete, Role: "clerk"}, false},
	} {
		l := newStaging(t)
		l.kv(kv.Access{Do: kv.RoleAdd, Role: "clerk"})
		rows, _ := l.Keyspace([]byte("space"))
		for from, more := []byte(nil), true; more; more = len(from) > 0 {
			from, l.access = kv.Machine{}.HashAccess(rows, from, l.access)
		}
		l.step(l.operator, l.begin, "")
		l.load(l.pages)
		l.phases(directory.RestoreChecking)
		l.kv(c.last)
		l.phases(directory.RestoreClosing)
		task := directory.RestoreTask{ID: restoreID, Phase: directory.RestoreClosing, Premise: c.premise}.Task(4)
		l.tell(control.TopicOrders, 4, &directory.Orders{Number: 4, Task: task})
		l.require("key", "refused")
		want := task.Objection()
		if c.holds {
			want = task.Number
		}
		if got := l.Control().Status.Task; got != want {
			t.Errorf("%+v: the group reports task %d, want %d", c, got, want)
		}
		l.phases(directory.RestoreCancelled)
		l.require("key", "newer")
	}
}

func TestStagedCloseWaitsForPreparedParts(t *testing.T) {
	l := newUploaded(t)
	part := puts("key", "half")
	m := twophase.Manifest{Client: l.client.Public(), Deadline: l.wall + twophase.Window/2,
		Parts: []twophase.Member{{Keyspace: "other"}, {Keyspace: "space", Digest: sha256.Sum256(part.Encode())}}}
	l.kv(kv.Prepare{Manifest: m.Encode(), Part: part})
	if l.phases(directory.RestoreChecking, directory.RestoreClosing) {
		t.Fatal("I20: the keyspace has closed with a prepared part")
	}
	l.run(l.client, []byte("other"), kv.Cancel{Manifest: m.Encode()}.Encode())
	l.batch()
	if !l.phases() {
		t.Error("the keyspace stays open after the transaction has ended")
	}
}
