package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// [I20]
func TestOneMemberDoesNotConfirmANotice(t *testing.T) {
	g := runningRig(t, 0).dir.Group(1)
	var e evidence
	for i, member := range []int{4, 4, 5} {
		e.hear(word{keyOf(member), g.ID, twophase.Finished, 0}, g)
		if e.confirmed != (i == 2) {
			t.Fatalf("after statement %d, by node %d, confirmed is %t", i+1, member, e.confirmed)
		}
	}
}

// [I23]
func TestOneMemberDoesNotDateANotice(t *testing.T) {
	g := runningRig(t, 0).dir.Group(1)
	var e evidence
	for i, second := range []int64{7, 9, 7} {
		e.hear(word{keyOf(4 + i), g.ID, twophase.VoteThen, second}, g)
		if e.confirmed != (i == 2) || e.confirmed && e.second != 7 {
			t.Fatalf("after statement %d, confirmed is %t, with second %d", i+1, e.confirmed, e.second)
		}
	}
}

// [I18]
func TestOneMemberDoesNotConfirmAReport(t *testing.T) {
	g := runningRig(t, 0).dir.Group(1)
	made, invented := control.Statement{Number: 1, Digest: wire.Digest{1}}, control.Statement{Number: 2, Digest: wire.Digest{2}}
	x := registrar{claimed: map[uint64]map[auth.PublicKey]control.Statement{g.ID: {keyOf(4): invented, keyOf(5): made, keyOf(6): made}}}
	if got := x.confirmed(g); got.Number != made.Number {
		t.Errorf("report %d is confirmed, want %d", got.Number, made.Number)
	}
}

func TestReportIsRepeatedUntilTwoKeepersHaveIt(t *testing.T) {
	r := runningRig(t, 4)
	replica, state := r.Replica(1), &group.State{}
	state.Report.Number = 1
	replica.courier = courier{number: 1}
	for keeper, want := range []int{1, 0} {
		replica.courier.onRecorded(r.dir.Epoch.Config, keyOf(keeper), &control.Recorded{Number: 1})
		replica.courier.repeat, r.sent = backoff{}, nil
		r.deliverReport(replica, state)
		if got := len(sentTo[*control.Report](r, 3)); got != want {
			t.Errorf("after %d keepers have recorded it, the report is sent %d times, want %d", keeper+1, got, want)
		}
	}
}
