package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const lineageTag = 17 // of its row in package kv

// clocks are the times that a replica's rows give to package kv for its timestamps.
type clocks struct{ call, present, since int64 }

func clocksOf(rows machine.Rows) (c clocks) {
	if r, ok := rows.(interface{ Clocks() (int64, int64, int64) }); ok {
		c.call, c.present, c.since = r.Clocks()
	}
	return c
}

// Clocks serves package kv.
func (r referenceRows) Clocks() (call, present, since int64) {
	return r.clocks.call, r.clocks.present, r.clocks.since
}

// checkTimestamp follows an execution. It requires that a change is dated by the Call.Time that the ledger has derived,
// or by a later decision.
func (k *keyspace) checkTimestamp(before uint64, callTime int64, x execution) {
	revision := int64(k.revision())
	if k.w.custom != nil || revision == int64(before) {
		return
	}
	k.w.truth.dates.add(k, int64(before), callTime, x.clocks.present)
	if !protocol.Has(x.Protocol, protocol.Timestamps) {
		return
	}
	root := chronicle{k: k, guarded: true}
	changes, _ := root.try(kv.Changes{From: kv.Position{Revision: revision}, To: revision}).Reply.(kv.ChangesReply)
	if history, ok := root.try(kv.GetHistory{Revisions: []int64{revision}}).Reply.(kv.HistoryReply); ok && len(changes.Events) > 0 {
		dated, latest := history.Seconds[0], max(callTime/second, k.w.truth.commits.latestDecision())
		k.w.require(callTime/second <= dated && dated <= latest,
			"timestamps: revision %d of %s is dated %d, but ran at %d ms", revision, k.name, dated, callTime)
	}
}

// datebook is every state of a table's shards, with its times. It uses no timestamps.
type datebook struct {
	w        *world
	states   []datedState // in the order of their executions; bounded by the run
	upgraded int64        // an agreed time by which all groups had the upgrade, or 0
}

// datedState is the keys of a shard after a change.
type datedState struct {
	header              shard.Header
	pairs               []kv.KV
	before              int64 // revision
	call, present, wall int64 // Call.Time, the batch's own, and the clocks' when it first ran
}

func (d *datebook) add(k *keyspace, before, call, present int64) {
	if h, ok := k.header(); d != nil && ok && !h.IsPointer() {
		d.states = append(d.states, datedState{h, k.pairs(everyKey), before, call, present, d.clock(k.owner.id, present)})
	}
}

// clock returns the hosts' time, or a batch's later time if a member of the group has reached that.
// The members stay ahead of hosts that were set back until a quorum of them has agreed to follow.
func (d *datebook) clock(group uint64, batch int64) int64 {
	latest := d.wall()
	for _, n := range d.w.nodes {
		if n.core != nil && n.core.Replica(group) != nil {
			latest = max(latest, min(batch, n.core.Replica(group).Now()))
		}
	}
	return latest
}

func (d *datebook) wall() int64 { return startWall + d.w.now + d.w.nodes[0].offset }

// of returns the states of the shards that have held a key.
func (d *datebook) of(key []byte) []datedState {
	return slices.DeleteFunc(slices.Clone(d.states), func(s datedState) bool { return !s.header.Holds(key) })
}

// checkRefusal requires a reason for refusing a second.
func (d *datebook) checkRefusal(key []byte, at, compacted int64) {
	states, reason := d.of(key), ""
	switch {
	case at <= d.upgraded/second:
		reason = "times before the upgrade"
	case slices.ContainsFunc(states, func(s datedState) bool { return s.call/second >= at && s.before < compacted }):
		reason = "compacted times"
	case slices.ContainsFunc(states, func(s datedState) bool {
		return s.call-s.present > 2*second && s.present/second < at && at <= s.call/second
	}):
		reason = "times that stood still"
	}
	d.w.require(reason != "", "timestamps: second %d is refused without a reason", at)
	d.w.Coverage[reason]++
}

// lateBound is how far before a second the hosts' clocks may have been at a change that a read at it lacks.
// Call.Time may be two time bounds ahead of a batch, and that one bound ahead of a clock.
const lateBound = 3*second + second/2

// checkRead requires that a key was read as it was when a second began.
func (d *datebook) checkRead(key []byte, at int64, got []kv.KV) {
	var want []kv.KV
	for _, s := range d.of(key) {
		if s.call/second < at {
			want = slices.DeleteFunc(slices.Clone(s.pairs), func(pair kv.KV) bool { return !bytes.Equal(pair.Key, key) })
		} else {
			d.w.require(s.wall >= at*second-lateBound, "timestamps: a read at second %d lacks a write from %d ms", at, s.wall)
		}
	}
	same := slices.EqualFunc(got, want, func(a, b kv.KV) bool { return samePair(&a, &b) })
	d.w.require(same, "timestamps: at second %d, %s is %v, want %v", at, key, got, want)
	d.w.Coverage["reads at a time"]++
}
