package engine

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Defrag frees the disk space of a keyspace's deleted rows and of unused tree nodes.
type Defrag struct {
	e          *Engine
	prefix     []byte
	live       int64
	awaited    uint64 // the version that must become the oldest in use
	cleaned    bool   // a version with the cleaned trees has become that
	compacting bool
}

// DefragState is where a Defrag stands.
type DefragState uint8

// The states of a Defrag.
const (
	DefragNeedsVersion DefragState = iota // a new version must be saved, and all older ones released
	DefragCompacting
	DefragDone
)

func keyspacePrefix(hash wire.Digest) []byte { return slices.Concat(rowStart, hash[:]) }

// DiskBytes estimates the size of a keyspace's rows on disk, deleted ones included.
func (e *Engine) DiskBytes(keyspace wire.Digest) int64 {
	return e.backend.DiskBytes(keyspacePrefix(keyspace))
}

// Defragment starts on a keyspace that stores about live bytes. The next versions clean the
// trees. The caller calls Step until it is done.
func (e *Engine) Defragment(keyspace wire.Digest, live int64) *Defrag {
	e.o.Run(e.builder.cleaner.force, func() {})
	return &Defrag{e: e, prefix: keyspacePrefix(keyspace), live: live, awaited: e.garbage.newest + 1}
}

// LackedSpace reports whether a Defrag that is done has given up for lack of disk space.
func (d *Defrag) LackedSpace() bool {
	disk, ok := d.e.backend.(rowstore.SpaceReporter)
	return ok && disk.LackedSpace()
}

// Step does what is possible without waiting.
func (d *Defrag) Step() DefragState {
	e := d.e
	d.awaited = max(d.awaited, e.uncleaned+1)
	if !d.cleaned && e.garbage.oldest() >= d.awaited {
		// The deletions are saved. A version frozen before that pins the deleted rows in its
		// snapshot, until it is saved itself.
		d.cleaned, d.awaited = true, e.garbage.newest
	}
	switch {
	case e.garbage.oldest() < d.awaited:
		return DefragNeedsVersion
	case e.backend.Compacting():
	case d.compacting:
		return DefragDone
	default:
		d.compacting = true
		e.Reclaim()
		e.backend.Compact(rowstore.Span{Prefix: groupKey(spaceSpill, e.o.Group)}, rowstore.Span{Prefix: d.prefix, LiveBytes: d.live})
	}
	return DefragCompacting
}
