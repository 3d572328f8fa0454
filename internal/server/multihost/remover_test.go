package multihost

import (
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
	r.reportBuild("a", 4, 5, 6)
	r.expect(len(r.remover.removals()) == 0, "the build that node 7 had before the conviction still counts")
	r.reportBuild("a", 7)
	r.expect(len(r.remover.removals()) == 1, "no removal starts after all members have reported again")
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
