package engine

import "slices"

// reclaimer decides when unused segments may be dropped: when the saved version is newer
// than the last one that needed them, and no version still in use can contain them.
type reclaimer struct {
	newest, saved uint64          // version numbers
	pinned        []pin           // ascending by version
	viewed        []uint64        // for each open View, the version that was saved then; ascending
	unused        []unusedSegment // ascending by after
}

// pin is a version in use. Segment numbers only rise, so its trees lie in those up to lastSegment.
type pin struct {
	version     uint64
	lastSegment uint32
	retired     bool // only jobs that are queued already read it
}

type unusedSegment struct {
	number uint32
	after  uint64 // the last version that may use it
}

// pin numbers a new version. Until its trees are built, they may come to lie in any segment.
func (r *reclaimer) pin() uint64 {
	r.newest++
	r.pinned = append(r.pinned, pin{version: r.newest, lastSegment: ^uint32(0)})
	return r.newest
}

// update changes the pin of a version, unless it was released.
func (r *reclaimer) update(version uint64, change func(*pin)) {
	if i := slices.IndexFunc(r.pinned, func(p pin) bool { return p.version == version }); i >= 0 {
		change(&r.pinned[i])
	}
}

func (r *reclaimer) unpin(version uint64) {
	r.pinned = slices.DeleteFunc(r.pinned, func(p pin) bool { return p.version == version })
}

func (r *reclaimer) unusedAfter(version uint64, segments []uint32) {
	for _, number := range segments {
		r.unused = append(r.unused, unusedSegment{number, version})
	}
}

// oldest returns the number of the oldest version in use.
func (r *reclaimer) oldest() uint64 {
	oldest := r.saved
	if len(r.viewed) > 0 {
		oldest = r.viewed[0]
	}
	if len(r.pinned) > 0 {
		return min(oldest, r.pinned[0].version)
	}
	return oldest
}

// collect returns the segments that may be dropped once a version is saved, and forgets them.
// queued says that they are dropped only after all jobs queued so far.
func (r *reclaimer) collect(saved uint64, queued bool) (drop []uint32) {
	if len(r.viewed) > 0 {
		saved = min(saved, r.viewed[0])
	}
	r.unused = slices.DeleteFunc(r.unused, func(s unusedSegment) bool {
		needs := func(p pin) bool { return p.version <= s.after && s.number <= p.lastSegment && (!queued || !p.retired) }
		if s.after >= saved || slices.ContainsFunc(r.pinned, needs) {
			return false
		}
		drop = append(drop, s.number)
		return true
	})
	return drop
}

// Reclaim drops the segments that released versions have kept. Otherwise the next save
// drops them, but a replica that rejects writes may never save again.
func (e *Engine) Reclaim() {
	if len(e.unsaved) > 0 || e.partial {
		return
	}
	if drop := e.garbage.collect(e.garbage.saved, false); len(drop) > 0 {
		batch := e.backend.NewBatch(0)
		batch.SetApplied(e.o.Store.Applied(), drop)
		batch.Commit()
	}
}

// lastSegment returns the number of the newest segment, or 0.
func (b *builder) lastSegment() uint32 {
	if segments := b.backend.Segments(); len(segments) > 0 {
		return segments[len(segments)-1].Number
	}
	return 0
}
