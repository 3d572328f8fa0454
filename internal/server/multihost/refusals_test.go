package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Node 8 is a member of groups 1 and 2. Operators have counted on it never to vote again.
func TestNodeThatWasDeclaredDestroyedStopsAtOnce(t *testing.T) {
	replaced := runningRig(t, 8, 4, 8, 6, 7)
	replaced.retireOwnKey()
	replaced.announce()
	replaced.expect(replaced.Halted() == message.ReasonNone, "a replaced key halts while its groups need it: %v", replaced.Halted())

	r := runningRig(t, 8, 4, 8, 6, 7)
	r.condemnGroupOne()
	r.must(r.edit.Run(&directory.Refound{Group: 1, Successor: 3, Nodes: []int{4, 9, 10, 11}, Base: message.Checkpoint{Seq: 64, Root: wire.Digest{1}},
		Ranges: directory.Everything(), Destroyed: []int{6, 7, 8}}))
	r.announce()
	r.expect(r.Halted() == message.ReasonReplaced, "the destroyed node goes on: %v", r.Halted())
}

type countedBuilds struct {
	listener
	builds int
}

func (c *countedBuilds) Build(*directory.Snapshot, uint64) { c.builds++ }

func TestRebuildWaitsForDiskSpace(t *testing.T) {
	r, worker := runningRig(t, 8), &countedBuilds{}
	r.o.Recoverer = worker
	r.must(r.edit.Run(&directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{4}, Members: []int{4, 8, 9, 10}}},
		Concessions: directory.Concessions{Destroyed: []int{5, 6, 7}}}))
	r.now++
	r.Begin(r.now, 1e12+tickMillis*int64(r.now), true)
	r.must(r.Learn(r.certify()))
	r.End()
	for range 15 {
		r.now++
		r.Begin(r.now, 1e12+tickMillis*int64(r.now), true)
		r.End()
	}
	report := r.rebuilder.rebuild(1).report
	r.expect(worker.builds == 0 && report.Problem == control.Problem(errDiskFull), "on a full disk there are %d builders, and the report is %+v", worker.builds, report)
	r.settle()
	r.expect(worker.builds == 1, "with space there are %d builders", worker.builds)
}

func TestOnlyMembersReportForTheirGroup(t *testing.T) {
	r := runningRig(t, 0)
	for _, from := range []int{4, 8, spareID} {
		r.tell(from, 1, &control.Report{LoadReport: directory.LoadReport{Number: 1}})
		_, claimed := r.registrar.claimed[1][keyOf(from)]
		r.expect(claimed == (from == 4), "the claim of node %d is kept: %t", from, claimed)
	}
}
