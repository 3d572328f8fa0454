package group

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// This file fits the size of a move's pages to the rate at which the target acknowledges them.
//
// A page is one request in the target's order, and it fills a member's link until all others have it. At
// 1 Mbit/s, a page of 1 MiB needs 25 s to reach three members, and other commands time out meanwhile.
// Small pages have the opposite fault: only eight may be unacknowledged, so they would make a move between distant
// groups very slow.
//
// The source therefore starts with small pages, and times each window of eight. The time for the smallest pages
// is the "base", which is mostly latency. The source then chooses the size with which a window would take twice
// the base plus windowSlack at the measured rate. So at least half of the time goes to the transfer, and a page
// occupies a link for about a quarter of a second plus a quarter of the base. The setting move-page-bytes is the
// upper limit.
//
// The pages shrink only if a window takes twice as long as planned, because smaller ones do not help a group that
// is merely busy. If they reach the minimum, the source measures the base again.

// rowPageSize exists from protocol 7 on, in a group that has been the source of a move.
const rowPageSize = 0x33

const (
	minPageBytes = 16 << 10
	windowSlack  = 2000 // ms
)

// pageSizer is what the source has measured during a move, from its first acknowledgement on.
type pageSizer struct {
	move uint64 // the number of the move that the other fields describe
	size int64  // of the next pages, unless the setting is lower
	base int64  // ms

	// The start of the window that is being timed.
	pages, bytes uint64 // that were acknowledged by then
	at           int64  // running time

	spare codec.Spare
}

func (z *pageSizer) Code(c *codec.Coder) {
	codec.Numbers(c, &z.move, &z.pages, &z.bytes)
	codec.Numbers(c, &z.size, &z.base, &z.at)
	z.spare.Code(c)
}

// fit takes the average bytes of a window's pages, and the milliseconds that the window took.
func (z *pageSizer) fit(average, took int64) {
	if average <= minPageBytes+1 || took < z.base { // a page begins with a flag byte
		z.base = took
	}
	planned := 2*z.base + windowSlack
	if size := max(average, minPageBytes) * planned / max(took, 1); size > z.size || took > 2*planned {
		z.size = max(size, minPageBytes)
	}
}

// pageBytes returns the size of the pages that the source cuts now.
func (s *State) pageBytes() int64 {
	limit := s.Policy.Settings.PageBytes
	switch {
	case !s.has(protocol.FittedPages):
		return limit
	case s.sizer.move != s.Status.Move:
		return min(limit, minPageBytes)
	}
	return min(limit, s.sizer.size)
}

// sealBytes returns the backlog at which the source seals: a page of the setting's size, or a window of fitted
// pages if that is less. One fitted page would not do. After the scan their size follows the writers' rate, and on
// a long link several are always unacknowledged.
func (s *State) sealBytes() int64 {
	return min(s.Policy.Settings.PageBytes, control.Window*s.pageBytes())
}

// fitPages changes the size of the pages if the slot's acknowledgements complete a window.
func (s *State) fitPages(e *Env) {
	if !s.slot.acked || !s.has(protocol.FittedPages) {
		return
	}
	z, t, now := &s.sizer, &s.move, s.running(e)
	switch pages := int64(t.acked - z.pages); {
	case z.move != s.Status.Move: // the wait for the first page includes the target's start, so it is not timed
		*z = pageSizer{move: s.Status.Move, size: minPageBytes}
	case pages >= control.Window:
		z.fit(int64(t.bytes-z.bytes)/pages, (now-z.at)*control.Window/pages)
	default:
		return
	}
	z.pages, z.bytes, z.at = t.acked, t.bytes, now
	e.Control.Set([]byte{rowPageSize}, codec.Encode(z))
}
