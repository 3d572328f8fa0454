package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

func TestNodeCannotKeepGroupZeroBusyWithItsDisk(t *testing.T) {
	r := runningRig(t, 0)
	declare := func(from int, level directory.DiskLevel, bytes int64, want directory.Disk) {
		t.Helper()
		r.onPacket(keyOf(from), control.Packet{Body: &control.Disk{Disk: directory.Disk{Level: level, Bytes: bytes}}})
		if got := r.disks.declared[5].disk; got != want || len(r.disks.declared) != 1 {
			t.Errorf("the declarations are %+v, want only %+v", r.disks.declared, want)
		}
	}
	declare(5, directory.Fair, 1, directory.Disk{Level: directory.Fair, Bytes: 1})
	declare(5, directory.Fair, 2, directory.Disk{Level: directory.Fair, Bytes: 1})
	declare(clientID, directory.Full, 2, directory.Disk{Level: directory.Fair, Bytes: 1})
	declare(5, directory.Full, 3, directory.Disk{Level: directory.Full, Bytes: 3})
	r.clock.now += declarationHold
	declare(5, directory.Roomy, 4, directory.Disk{Bytes: 4})
}

func TestOneKeeperCannotEndTheDeliveryOfAReport(t *testing.T) {
	keepers, x := &message.Config{Members: []auth.PublicKey{keyOf(0), keyOf(1), keyOf(2), keyOf(3)}}, courier{number: 2}
	for _, from := range []int{0, 0, 4, strangerID} {
		x.onRecorded(keepers, keyOf(from), &control.Recorded{Number: 2})
	}
	if x.onRecorded(keepers, keyOf(1), &control.Recorded{Number: 1}); len(x.recorded) != 1 {
		t.Errorf("%d members count as having recorded it, want 1", len(x.recorded))
	}
}

func TestSuccessiveKeepersCannotEndTheDeliveryOfAReport(t *testing.T) {
	x := courier{number: 2}
	for _, liar := range []int{3, spareID} {
		x.onRecorded(&message.Config{Members: []auth.PublicKey{keyOf(0), keyOf(1), keyOf(2), keyOf(liar)}}, keyOf(liar), &control.Recorded{Number: 2})
	}
	if len(x.recorded) != 1 {
		t.Errorf("%d members count as having recorded it, want 1", len(x.recorded))
	}
}

func TestDiskIsStatedOnlyWhileItsNodeDeclaresIt(t *testing.T) {
	r := runningRig(t, 0)
	for range 2 {
		r.tell(5, 0, &control.Disk{Disk: directory.Disk{Level: directory.Full}})
		r.expect(len(r.disks.diskFacts()) == 1, "a fresh declaration is not stated")
		r.now += declarationHold
		r.stall()
		r.expect(len(r.disks.diskFacts()) == 0, "a declaration that the node no longer repeats is still stated")
	}
}

// The planner's tolerance stays wide until a report says that the drift has ended.
func TestGroupReportsAgainAfterADrift(t *testing.T) {
	r := runningRig(t, 0)
	replica := r.Replica(0)
	s := *replica.Host.Plane().State()
	s.Report = directory.LoadReport{Number: 2, Basis: s.Basis(), Total: directory.Usage{Bytes: 1 << 30, Load: replica.meter.total}}
	replica.census.report, replica.census.bytes = 2, 1<<30
	r.clock.now += minReportPause
	for drift, want := range map[int64]bool{0: false, 1 << 20: false, 1 << 27: true} {
		s.Report.Drift = drift
		r.expect(r.wantsReport(replica, &s) == want, "after a drift of %d bytes, a report is wanted: %t", drift, !want)
	}
}

// Without the accounts, the planner would neither hold back nor cancel a split that fills every disk.
func TestNodeOfASingleGroupDeclaresItsDiskForSplits(t *testing.T) {
	f := rigFounding()
	f.Nodes, f.Groups = f.Nodes[:4], f.Groups[:1]
	f.Groups[0].Ranges = directory.Everything()
	r := foundedRig(t, 0, f)
	r.restart(r.source.Export())
	r.o.Room = func() (int64, bool) { return 0, true }
	r.disks.declareDisk(r.storedBytes())
	r.expect(sentTo[*control.Disk](r, 1) == nil, "the node declares its disk before the planner has had a report")

	r.dir.Balance = &directory.Balance{}
	r.disks.declareDisk(r.storedBytes())
	sent := sentTo[*control.Disk](r, 1)
	r.expect(len(sent) == 1 && sent[0].Disk.Level == directory.Full && sent[0].Disk.Bytes > 0, "the node declares %+v, want a full disk and its size", sent)
}

// The registrar goes through all that it holds whenever the control plane runs.
func TestKeeperHoldsAReportOnlyUntilItIsRecorded(t *testing.T) {
	r := runningRig(t, 0)
	e := &group.Env{Control: struct{ machine.Rows }{storage.NewMemRows()}, All: storage.NewMemRows(), Epoch: *r.keeper.Epoch,
		Seq: 1, Time: 1e6, Protocol: protocol.Newest}
	s := group.Load(e, r.founding)
	s.Begin(e)
	for i, from := range []int{4, 5} {
		r.tell(from, 1, &control.Report{LoadReport: directory.LoadReport{Number: 1}})
		r.stall()
		r.expect(len(r.registrar.reports(e)) == i, "with %d claims, it states %v", i+1, r.registrar.reports(e))
	}
	witness := control.EncodeOp(0, &control.Witness{Statements: r.registrar.reports(e)})
	for id := range 2 {
		s.Execute(e, keyOf(id), witness)
	}
	r.expect(group.Recorded(e, 1) == 1 && len(r.registrar.reports(e)) == 0, "the report is not recorded, or is stated again")
	r.expect(len(r.registrar.claimed)+len(r.registrar.batch) == 0, "it still holds %v and %v", r.registrar.claimed, r.registrar.batch)
}

// Each phase of a move would otherwise wait out the pause that the one before has built up.
func TestNewStatusIsReportedAtOnce(t *testing.T) {
	r := runningRig(t, 5)
	replica := r.Replica(1)
	s := *replica.Host.Plane().State()
	for i, step := range []struct {
		status uint64
		want   int
	}{{5, 1}, {5, 0}, {6, 1}} {
		s.Status.Number, r.sent = step.status, nil
		r.round(func() { r.report(replica, &s) })
		got := len(sentTo[*control.Progress](r, 0))
		r.expect(got == step.want, "step %d: status %d is reported %d times", i, step.status, got)
	}
}
