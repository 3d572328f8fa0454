package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/pbft"
)

func (r *rig) reportBuild(build string, nodes ...int) {
	for _, node := range nodes {
		r.tell(node, 0, &control.Vitals{Build: build})
	}
}

func TestAnotherConvictionPollsEveryMemberAtOnce(t *testing.T) {
	r := runningRig(t, 0)
	r.recordConviction(5, pbft.ChargeDiverged)
	for range 10 { // the pause between polls grows to its limit
		r.now += 10 * second
		r.settle()
	}
	r.reportBuild("a", 4, 6, 7)
	r.recordConviction(6, pbft.ChargeDiverged)
	r.expect(len(sentTo[*control.GetVitals](r, 7)) > 0, "node 7 is not asked for its build again")
}

func TestAnotherConvictionNeedsNewReportsOfBuilds(t *testing.T) {
	for _, last := range []int{6, 7} {
		r := runningRig(t, 0)
		r.edit.SetHealth(5, directory.Down) // so its own removal waits
		r.recordConviction(5, pbft.ChargeDiverged)
		r.reportBuild("a", 4, 6, 7)
		r.recordConviction(6, pbft.ChargeDiverged)
		r.reportBuild("a", slices.DeleteFunc([]int{4, 6, 7}, func(node int) bool { return node == last })...)
		r.expect(len(r.remover.removals()) == 0, "the build that node %d had before the conviction still counts", last)
		r.reportBuild("a", last)
		r.expect(len(r.remover.removals()) == 1, "no removal starts after node %d has reported again", last)
	}
}

func TestWaitingRemovalRemembersTheBuildOfAMemberThatIsDown(t *testing.T) {
	for _, c := range []struct {
		down     int
		up       []int
		removals int
	}{{7, []int{4, 5, 6}, 0}, {5, []int{4, 6, 7}, 1}} {
		r := runningRig(t, 0)
		r.recordConviction(5, pbft.ChargeDiverged)
		r.reportBuild("b", 7)
		r.reportBuild("a", 4, 5, 6)
		r.edit.SetHealth(c.down, directory.Down)
		r.recordConviction(9, pbft.ChargeDiverged)
		r.reportBuild("a", c.up...)
		r.expect(len(r.remover.removals()) == c.removals, "with node %d down and a conviction in another group, want %d removals", c.down, c.removals)
	}
}

func TestConvictionInASecondGroupNeedsANewReportOfTheBuild(t *testing.T) {
	r := runningRig(t, 0, 4, 5, 6, 8)
	r.recordConviction(8, pbft.ChargeDiverged)
	r.reportBuild("a", 8)
	r.edit.AddConviction(&directory.Conviction{Offence: directory.Offence{Node: 8, Key: keyOf(8), Charge: pbft.ChargeDiverged, Group: 1}})
	r.announce()
	r.settle()
	r.reportBuild("a", 4, 5, 6)
	r.expect(len(r.remover.removals()) == 0, "node 8 is judged by the build that it had before its second conviction")
	r.reportBuild("a", 8)
	r.expect(len(r.remover.removals()) == 1, "no removal starts after node 8 has reported again")
}

func TestReportOfABuildCountsForEveryDueRemoval(t *testing.T) {
	r := runningRig(t, 0)
	r.recordConviction(5, pbft.ChargeDiverged)
	r.recordConviction(6, pbft.ChargeDiverged)
	for range 2 { // each removal polls the group
		r.reportBuild("a", 4, 5, 6, 7)
	}
	r.expect(len(r.remover.removals()) == 1, "no removal starts among equal builds")
	r.reportBuild("b", 7)
	r.expect(len(r.remover.removals()) == 0, "a removal starts although node 7 has named another build")
}

func TestRemovalThatIsDueAgainNeedsNewReportsOfBuilds(t *testing.T) {
	r := runningRig(t, 0)
	r.recordConviction(5, pbft.ChargeDiverged)
	r.reportBuild("a", 4, 5, 6, 7)
	for _, enabled := range []bool{false, true} {
		r.edit.EnableRemovals(enabled)
		r.announce()
		r.settle()
	}
	r.expect(len(r.remover.removals()) == 0, "the builds from before removals were turned off still count")
	r.reportBuild("a", 4, 5, 6, 7)
	r.expect(len(r.remover.removals()) == 1, "no removal starts after all members have reported again")
}
