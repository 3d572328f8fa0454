package storage

import (
	"bytes"
	"slices"
)

// Scrub reads rows from a key on, about as many bytes as said but one row at least,
// so that damage shows as the store's error before somebody needs them. It returns
// the key to go on from, nil after the last, and may run beside everything else.
func (r *PebbleRows) Scrub(from []byte, size int) (next []byte) {
	r.scan(r.db, nil, from, nil, false, func(key, value []byte) bool {
		if size <= 0 {
			next = bytes.Clone(key)
			return false
		}
		size -= len(key) + len(value)
		return true
	})
	return next
}

// Scrub reads the log as the disk has it and reports the first record that was
// durable and is bad, as a *CorruptError. The running process still knows what
// the log must hold: a Cut writes it anew. It may run beside everything else.
func (l *Log) Scrub() error {
	l.disk.Lock()
	segments, durable := slices.Clone(l.segments), l.Durable()
	l.disk.Unlock()
	for i, s := range segments {
		limit := durable + 1
		if i+1 < len(segments) {
			limit = min(limit, segments[i+1].first)
		}
		if err := l.scrubSegment(s, limit); err != nil && l.needs(s) {
			return err
		}
	}
	return nil
}

// needs reports whether a segment is still one of the log's.
func (l *Log) needs(s segment) bool {
	l.disk.Lock()
	defer l.disk.Unlock()
	return slices.ContainsFunc(l.segments, func(x segment) bool { return x.number == s.number })
}

func (l *Log) scrubSegment(s segment, limit uint64) error {
	if err := readBackFile(l.o.FS, l.path(segmentName, s.number)); err != nil {
		return err
	}
	buf, err := l.readFile(s)
	if err != nil {
		return err
	}
	next, end, err := walk(buf, l.salt, s, limit, func(header, []byte) error { return nil })
	if err == nil && next < limit {
		err = &CorruptError{next, l.path(segmentName, s.number), int64(end), "a bad record that was durable"}
	}
	return err
}
