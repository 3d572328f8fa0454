package multihost

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// endJoining has the other members of a group answer the status request of the node's start.
func (r *rig) endJoining(group uint64) {
	var status wire.Writer
	status.U64(0) // the view
	status.Bool(true)
	status.Raw(make([]byte, 8+8+32)) // nothing is stable or executed
	status.U64(r.boots)
	status.Raw(make([]byte, 1+8+2)) // an answer without claims
	cfg := r.Replica(group).Config
	for seat, key := range cfg.Members {
		if key == r.key {
			continue
		}
		header := wire.Header{Kind: uint8(message.KindStatus), Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(seat)}
		r.round(func() { r.Receive(key, wire.Encode(header, status.B)) })
	}
}

// statusesOf returns the receiver of each status that the node's replica in a group has sent.
func (r *rig) statusesOf(group uint64) (receivers []auth.PublicKey) {
	for _, x := range r.sent {
		if message.Kind(x.Kind) == message.KindStatus && x.Group == group {
			receivers = append(receivers, x.to)
		}
	}
	return receivers
}

// The node takes part in the view of group 0, and has left that of group 1 alone.
func TestReadmissionIsSoughtOnDemandAndRateLimited(t *testing.T) {
	r := runningRig(t, 1, 0, 1, 2, 4)
	r.endJoining(0)
	r.endJoining(1)
	r.settle()
	r.round(r.Replica(1).Host.Plane().Depose)
	first, alone := r.Replica(0).Host.Report(), r.Replica(1).Host.Report()
	if !first.Active || first.State != "" || alone.Active || alone.State != "" {
		t.Fatalf("setup: the replicas report %+v and %+v", first, alone)
	}
	others := slices.DeleteFunc(slices.Clone(r.Replica(1).Config.Members), func(key auth.PublicKey) bool { return key == r.key })
	expect := func(when string, after message.Ticks, do func(), want []auth.PublicKey) {
		t.Helper()
		r.now += after
		r.round(func() {
			r.sent = nil // what the replicas' own timers have sent
			do()
		})
		got := r.statusesOf(1)
		r.expect(slices.Equal(got, want), "%s, it sends %d statuses, want one to each of %d members", when, len(got), len(want))
	}

	expect("I10: without a demand", 0, r.clock.soon, nil)
	expect("at the first demand", 0, r.SeekReadmission, others)
	r.expect(r.statusesOf(0) == nil, "I10: the replica that takes part in its view sends statuses too")
	expect("at a demand within the pause", readmissionPause/2, r.SeekReadmission, nil)

	r.clock.alarm = never // an idle node has no other duty that would wake it
	r.askForReadmission()
	r.expect(r.clock.alarm == r.readmission.next, "the postponed demand sets the alarm to %d, want %d", r.clock.alarm, r.readmission.next)
	expect("at the end of the pause", readmissionPause/2, func() {}, others)
	expect("I10: after the last demand", 2*readmissionPause, r.clock.soon, nil)
}
