package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// maxDefrags bounds the keyspaces that wait for a defragmentation. Beyond it, space is
// left to the store's own compactions.
const maxDefrags = 1024

// defragmenter returns the disk space of deleted rows, one keyspace at a time. The order
// starts it; the work is local and changes no state root.
type defragmenter struct {
	waiting []wire.Digest // by arrival
	starved []wire.Digest // whose last run lacked disk space; the newest maxDefrags, by age
	current wire.Digest
	running *engine.Defrag
	began   message.Ticks
	rested  message.Ticks // no run starts before this, so that clients cannot keep the disk busy
}

func (d *defragmenter) request(hash wire.Digest) {
	if len(d.waiting) < maxDefrags && !slices.Contains(d.waiting, hash) {
		d.waiting = append(d.waiting, hash)
	}
}

func (d *defragmenter) busy() bool { return d.running != nil || len(d.waiting) > 0 }

func (d *defragmenter) includes(hash wire.Digest) bool {
	return d.running != nil && d.current == hash || slices.Contains(d.waiting, hash)
}

// start begins the next run if one is due. Between a slot and its checkpoint, that checkpoint
// serves the run, which then need not wait for another.
func (d *defragmenter) start(now message.Ticks, s *localState, x *exec.Executor) {
	if d.running != nil || len(d.waiting) == 0 || s.Partial || now < d.rested {
		return
	}
	d.current, d.waiting, d.began = d.waiting[0], d.waiting[1:], now
	k := x.Describe(d.current)
	if !k.Counted {
		k.Bytes = s.Rows.DiskBytes(k.Hash)
	}
	d.running = s.Rows.Defragment(k.Hash, k.Bytes)
}

// advance takes the next step, if there is one.
func (d *defragmenter) advance(now message.Ticks, s *localState, x *exec.Executor) {
	if d.start(now, s, x); d.running == nil || s.Partial {
		if s.cleansIdly() {
			s.checkpoints.retake(s.Seq)
		}
		return
	}
	switch d.running.Step() {
	case engine.DefragNeedsVersion:
		s.checkpoints.retake(s.Seq)
	case engine.DefragDone:
		d.noteOutcome(d.running.LackedSpace())
		d.running, d.rested = nil, now+(now-d.began)
	}
}

func (d *defragmenter) noteOutcome(lackedSpace bool) {
	d.starved = slices.DeleteFunc(d.starved, func(hash wire.Digest) bool { return hash == d.current })
	if lackedSpace {
		d.starved = append(d.starved[max(0, len(d.starved)+1-maxDefrags):], d.current)
	}
}

// outcome answers a control.DefragQuery.
func (d *defragmenter) outcome(hash wire.Digest) []byte {
	if slices.Contains(d.starved, hash) {
		return []byte(control.DefragNoSpace)
	}
	return []byte(control.DefragHadSpace)
}

// cleansIdly reports whether the trees are being cleaned, and no new checkpoint is in sight that would continue that.
func (s *localState) cleansIdly() bool {
	return s.Rows.Cleaning() && uint64(s.checkpoints.settled) == s.Seq && s.checkpoints.at(s.Seq) != nil
}

// retake replaces the only checkpoint of an idle replica by a new version of the same
// state, which releases the files that the old version holds on to.
func (k *checkpointer) retake(seq uint64) {
	if len(k.points) != 1 || k.points[0].seq != seq || uint64(k.settled) < seq || len(k.jobs.pending) > 0 || k.retaken != nil {
		return
	}
	old := k.points[0]
	k.retaken = k.rows.Freeze(seq, old.version.Head().Record)
	k.rows.Hash(k.retaken, false, nil, func(wire.Digest) {
		fresh := *old
		fresh.version, k.retaken = k.retaken, nil
		if i := slices.Index(k.points, old); i >= 0 {
			k.points[i] = &fresh
			k.release(old)
		} else {
			k.release(&fresh)
		}
	})
}
