package gateway

import (
	"errors"
	"sync"

	"github.com/tagma-db/tagma/kv"
)

// counts remembers how many keys follow the pages that were read last. With each page etcd
// tells how many keys there are in all, and the cluster would count them anew: whoever reads
// a million keys in pages of a thousand would have them counted five hundred times.
type counts struct {
	mu            sync.Mutex
	recent, older map[tail]int64 // older is dropped when recent has countsBytes
	bytes         int            // of recent
}

// countsBytes is enough for the last page of each of 10,000 lists with keys of 50 bytes.
const countsBytes = 2 << 20

// tail is what a page left of its interval at a revision.
type tail struct {
	key, end string
	revision int64
}

// keep replaces an earlier count of the same tail, because a cluster that was rolled back may use its
// revisions again. The deletion of a keyspace needs no such care: it compacts, and the revision goes on rising.
func (c *counts) keep(t tail, keys int64) {
	const entryBytes = 96
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recent == nil || c.bytes >= countsBytes {
		c.recent, c.older, c.bytes = map[tail]int64{}, c.recent, 0
	}
	c.recent[t] = keys
	c.bytes += entryBytes + len(t.key) + len(t.end)
}

func (c *counts) find(key, end string, revision int64) (keys int64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if keys, ok = c.recent[tail{key, end, revision}]; !ok {
		keys, ok = c.older[tail{key, end, revision}]
	}
	return keys, ok
}

// page is one that is being read, in parts.
type page struct {
	counts      *counts
	op          kv.Range
	yield       func(part kv.RangeReply, revision int64) error
	revision    int64 // that it is read at
	pairs, keys int64 // so far
	last        []byte
	known       int64 // the keys of the whole range, if read has left out their count
}

// errCounted ends the reading of a range whose other keys were counted before.
var errCounted = errors.New("the rest is known")

// follows reports whether the keys behind the pairs of a page are those that were not read.
func (p *page) follows() bool {
	op := p.op
	return op.Limit > 0 && op.SortBy == kv.TargetKey && !op.Descending && op.MinMod|op.MaxMod|op.MinCreate|op.MaxCreate == 0
}

// read returns the range to ask the cluster for. That need not count keys whose number is known.
func (p *page) read() kv.Range {
	op := p.op
	if p.follows() && op.Revision > 0 && !op.CountOnly && !op.NoCount {
		p.known, op.NoCount = p.counts.find(string(op.Key), string(op.End), op.Revision)
	}
	return op
}

// part passes on a part, the last one as soon as all pairs are there and the keys are known.
func (p *page) part(part kv.RangeReply, revision int64) error {
	if p.revision = revision; p.op.Revision > 0 {
		p.revision = p.op.Revision
	}
	if n := len(part.KVs); n > 0 && p.follows() {
		p.pairs, p.last = p.pairs+int64(n), append(p.last[:0], part.KVs[n-1].Key...) // a copy, which lets go of the page
	}
	if p.follows() && p.pairs == p.op.Limit && len(part.Rest) > 0 {
		if all, ok := p.counts.find(string(p.op.Key), string(p.op.End), p.revision); ok {
			part.Count, part.More, p.keys = all-p.keys, all > p.pairs, all
			if err := p.yield(part, revision); err != nil {
				return err
			}
			return errCounted
		}
	}
	if p.known > 0 && len(part.Rest) == 0 {
		part.Count = p.known - p.keys
	}
	p.keys += part.Count
	return p.yield(part, revision)
}

// done remembers what the page leaves.
func (p *page) done(err error) error {
	if err != nil && !errors.Is(err, errCounted) {
		return err
	}
	if p.follows() && p.pairs == p.op.Limit && p.keys > p.pairs && len(p.op.End) <= kv.MaxKey {
		p.counts.keep(tail{string(p.last) + "\x00", string(p.op.End), p.revision}, p.keys-p.pairs)
	}
	return nil
}
