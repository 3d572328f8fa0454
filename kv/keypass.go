package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// The sweep goes in revision order, so it looks for each replaced version in another part of
// the keyspace. From protocol version 3 on, a large sweep begins with a pass that deletes those
// versions in key order.
//
//	key pass  63 → revision 8, credit 8, superseded 1, next 4+n
//
// The pass only saves the sweep work. It leaves all change rows and tombstones, so it may stop
// anywhere, and a sweep that knows nothing of it is still correct. But the sweep trusts it: a
// replaced version that the pass has overlooked is visible again once its tombstone is swept.
const (
	tagKeyPass = 63

	// The cost of a pass follows the size of the keyspace and not that of the history, so it
	// has a credit of rows to visit. Visiting a row is far cheaper than looking one up.
	creditPerRevision = 4
	creditPerDelete   = 16
	maxCreditedSpan   = 1 << 22 // revisions; a recovery skips many that have no changes
)

var keyPassKey = []byte{tagKeyPass}

// keyPass is the progress of a pass. The zero value is none.
type keyPass struct {
	revision   int64  // it deletes the older versions that are not readable at this revision
	credit     int64  // rows that it may still visit; the pass is over unless this is positive
	next       []byte // the first version row that it has not visited
	superseded bool   // the key of next has a newer version that is not above revision
}

func (s *store) readKeyPass() (p keyPass) {
	if !protocol.Has(s.protocol, protocol.FastSweeps) {
		return p
	}
	value, ok := s.rows.Get(keyPassKey)
	if !ok {
		return p
	}
	r := wire.NewReader(value)
	p = keyPass{revision: r.I64(), credit: r.I64(), superseded: r.Bool(), next: bytes.Clone(r.Bytes(len(value)))}
	if r.Done() != nil {
		panic("kv: the row of the key pass is corrupt")
	}
	return p
}

func (p *keyPass) write(s *store) {
	w := wire.Writer{B: s.scratch(8 + 8 + 1 + 4 + len(p.next))}
	w.I64(p.revision)
	w.I64(p.credit)
	w.Bool(p.superseded)
	w.Bytes(p.next)
	s.rows.Set(keyPassKey, w.B)
}

// startKeyPass follows the first step of a sweep. While the sweep still uses an earlier pass
// it starts none, so that frequent compactions cannot keep the sweep from advancing.
func (s *store) startKeyPass() {
	if !protocol.Has(s.protocol, protocol.FastSweeps) || s.sweepDone() || s.readKeyPass().revision != 0 {
		return
	}
	span := min(max(s.compacted-s.swept.revision, sweepStep), maxCreditedSpan)
	p := keyPass{revision: s.compacted, credit: creditPerRevision * span, next: []byte{tagVersion}}
	p.write(s)
}

// step does about as much work as sweeping n changes.
func (p *keyPass) step(s *store, n int) {
	var base []byte // stem of the last key whose version at p.revision was seen
	if p.superseded {
		base = bytes.Clone(p.next[:len(p.next)-suffixSize])
	}
	var dead [][]byte
	from, end := p.next, []byte{tagVersion + 1}
	p.next, p.superseded = end, false
	left := creditPerDelete * n
	s.scan(from, end, func(key []byte, _ func() []byte) bool {
		stem, mod, _, kind := splitVersion(key)
		superseded := bytes.Equal(stem, base)
		if left <= 0 || len(dead) == 2*n || p.credit <= 0 {
			p.next, p.superseded = bytes.Clone(key), superseded
			return false
		}
		left -= 1 + len(key)/64
		p.credit--
		switch {
		case mod > p.revision:
		case !superseded:
			base = append(base[:0], stem...)
		case mod < p.revision && kind != kindTombstone:
			dead = append(dead, bytes.Clone(key))
			p.credit += creditPerDelete
		}
		return true
	})
	for _, key := range dead {
		s.rows.Delete(key)
	}
	if bytes.Equal(p.next, end) {
		p.credit = 0
	}
	p.write(s)
}

// removed reports whether the pass has deleted the version that a change replaced.
func (p *keyPass) removed(c retired) bool {
	_, revision, _, _ := splitVersion(c.version)
	_, replaced, _, _ := splitVersion(c.replaced)
	return revision <= p.revision && replaced < p.revision && bytes.Compare(c.replaced, p.next) < 0
}
