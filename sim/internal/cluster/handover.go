package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// handover is what a subscription or a read gives a watcher: events, and the claim that they are all
// that it selects after one revision and up to another. Without events, it is progress.
type handover struct {
	after, upTo int64
	events      []kv.Event
	askedAt     millis      // when the subscription or the read began
	by          *subscriber // nil for a read
}

// check compares a handover with the chronicle.
//
// Rights change while subscriptions open, so several grants may be the right one. The handover must
// have exactly the events of one that no acknowledged change had replaced when it was asked for. A
// subscription must also end before the slot that replaces that grant, and keep to the same keys.
func (x *watcher) check(h *handover) {
	w, c := x.w, x.chronicle()
	w.logf("%v gets %d events after revision %d up to %d, by subscription: %t", x, len(h.events), h.after, h.upTo, h.by != nil)
	w.require(h.upTo <= c.last, "watch: %v has reached revision %d, which no replica has executed", x, h.upTo)
	w.require(!c.breaksIn(h.after, h.upTo), "watch: %v goes on across a restore, a deletion or a split, up to revision %d", x, h.upTo)
	w.require(h.by == nil || !x.guard.overdue(x, h.askedAt), "access: %v has subscribed ahead of an acknowledged change of its rights", x)
	var fitting []areas
	var wrongEvents, wrongRights string
	for i, g := range x.grants {
		if text := x.difference(h, g.areas); text != "" {
			wrongEvents = text
		} else if text := x.objection(h, i); text != "" {
			wrongRights = text
		} else {
			fitting = append(fitting, g.areas)
		}
	}
	w.require(fitting != nil || wrongRights == "", "access: %v gets the revisions up to %d %s", x, h.upTo, wrongRights)
	w.require(fitting != nil, "watch: %v %s", x, wrongEvents)
	if h.by == nil {
		w.Coverage["events read"] += len(h.events)
		return
	}
	if h.by.areas = fitting; len(h.events) == 0 {
		w.Coverage["progress without events"]++
	}
	w.Coverage["events pushed"] += len(h.events)
}

// objection says why one of the watcher's grants cannot justify a handover, or returns "".
func (x *watcher) objection(h *handover, at int) string {
	g, later := x.grants[at], x.grants[at+1:]
	switch {
	case slices.ContainsFunc(later, func(next grant) bool { return next.cause.acknowledgedBefore(h.askedAt) }):
		return "by rights that an acknowledged change had replaced before it asked"
	case h.by == nil: // the client has compared the read's result with the reference
		return ""
	case !g.admitted:
		return "without any right to them"
	case len(later) > 0 && h.upTo >= later[0].from:
		return "although an earlier slot has changed its rights"
	case h.by.areas != nil && !slices.Contains(h.by.areas, g.areas):
		return "by other rights than those of its opening"
	}
	return ""
}

// difference describes the first way in which a handover is not what some rights select, or returns "".
func (x *watcher) difference(h *handover, readable areas) string {
	c, got := x.chronicle(), h.events
	for _, r := range c.between(h.after, h.upTo, func(key []byte) bool { return x.contains(key) && readable.has(key) }) {
		if r.deferred && len(got) >= len(r.events) {
			slices.SortFunc(got[:len(r.events)], func(a, b kv.Event) int { return bytes.Compare(a.KV.Key, b.KV.Key) })
		}
		for _, want := range r.events {
			if len(got) == 0 {
				return "misses " + describeEvent(want)
			}
			// Only a read may lack a previous value, and only one of the revision that is compacted.
			if !x.previous || (h.by == nil && got[0].Prev == nil && c.isCompacted(r.number-1)) {
				want.Prev = nil
			}
			if got[0].Deleted != want.Deleted || !samePair(&got[0].KV, &want.KV) || !samePair(got[0].Prev, want.Prev) {
				return "gets a false event, " + describeEvent(got[0]) + ", in place of " + describeEvent(want)
			}
			got = got[1:]
		}
	}
	if len(got) > 0 {
		return "gets a surplus event, " + describeEvent(got[0])
	}
	return ""
}
