package auditlog

import (
	"bytes"
	"crypto/sha256"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/trail"
)

const (
	positionFile = "audit-position"
	maxGroups    = 1 << 16
	maxPosition  = 64 * maxGroups // bytes
)

// cursor is how far the log has come in one group: all of a slot, and some lines of the next.
type cursor struct {
	slot, lines uint64
	time        int64 // agreed time of the last of those slots; 0 after a gap
}

// last returns the newest slot of which the log has anything.
func (c cursor) last() uint64 { return c.slot + min(c.lines, 1) }

// contradicts reports whether a slot has the number of an earlier one, but is not that one. Agreed
// time never decreases, so the whole group must have gone back, as to a snapshot of its disks.
func (c cursor) contradicts(s *trail.Slot) bool {
	return c.time != 0 && s.Seq <= c.last() && s.Time > c.time
}

// cursors has an entry for each group that the node has hosted.
type cursors map[uint64]cursor

// gap is slots whose lines may be missing.
type gap struct {
	group, first, last uint64
	why                Reason
}

func (all cursors) clone() cursors { return maps.Clone(all) }

func (all cursors) advance(group uint64, to cursor) {
	if at := all[group]; to.slot > at.slot || to.slot == at.slot && to.lines > at.lines {
		all[group] = to
	}
}

// since returns the slots that damage after earlier cursors may have hit.
func (all cursors) since(earlier cursors, why Reason) (gaps []gap) {
	for _, group := range slices.Sorted(maps.Keys(all)) {
		if at := all[group]; at != earlier[group] {
			gaps = append(gaps, gap{group, min(earlier[group].slot+1, at.last()), at.last(), why})
		}
	}
	return gaps
}

func (all cursors) Code(c *codec.Coder) {
	groups := slices.Sorted(maps.Keys(all))
	codec.List(c, &groups, maxGroups, func(group *uint64, c *codec.Coder) {
		at := all[*group]
		codec.Numbers(c, group)
		codec.Numbers(c, &at.time)
		codec.Numbers(c, &at.slot, &at.lines)
		all[*group] = at
	})
}

// position is what the log held at a sync. It outlives rotation, and covers the slots without lines.
type position struct {
	cluster wire.Digest
	clean   bool // the node has stopped, and has written nothing more

	header   []byte // the last "open" line, which identifies the file under any name
	headerAt int64
	opened   cursors // at headerAt
	size     int64
	written  cursors // at size
}

func newPosition(cluster wire.Digest) position {
	return position{cluster: cluster, opened: cursors{}, written: cursors{}}
}

// describes reports whether a file is the position's, or a copy of it.
func (p *position) describes(f *os.File) bool {
	header := make([]byte, len(p.header))
	_, err := f.ReadAt(header, p.headerAt)
	return err == nil && bytes.Equal(header, p.header)
}

func (p *position) Code(c *codec.Coder) {
	codec.Hash(&p.cluster, c)
	c.Bools(&p.clean)
	c.Bytes(&p.header, maxLine)
	codec.Numbers(c, &p.headerAt, &p.size)
	p.opened.Code(c)
	p.written.Code(c)
}

// encode adds a checksum, because a slot number that is too high would suppress lines.
func (p *position) encode() []byte {
	raw := codec.Encode(p)
	sum := sha256.Sum256(raw)
	return append(raw, sum[:]...)
}

func decodePosition(raw []byte) (p position, ok bool) {
	p, end := newPosition(wire.Digest{}), len(raw)-sha256.Size
	ok = end >= 0 && sha256.Sum256(raw[:end]) == [sha256.Size]byte(raw[end:]) && codec.Decode(raw[:end], &p) == nil
	return p, ok
}

func savePosition(dir string, raw []byte) error {
	return files.ReplaceFile(filepath.Join(dir, positionFile), raw, 0o600)
}

// loadPosition also deletes what a crash in savePosition has left.
func loadPosition(dir string) (p position, ok bool) {
	for _, path := range filesNamed(dir, positionFile+".") {
		_ = asowner.Remove(path) // it only wastes space
	}
	f, err := asowner.Open(filepath.Join(dir, positionFile))
	if err != nil {
		return p, false
	}
	defer func() { _ = f.Close() }()                     // it was only read
	raw, _ := io.ReadAll(io.LimitReader(f, maxPosition)) // the checksum tells
	return decodePosition(raw)
}

// filesNamed returns the paths in a directory, if it can be listed, whose names have a prefix.
func filesNamed(dir, prefix string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths
}
