package cluster

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

const (
	listedKeys = 48   // enough for a replica to remember their count
	heavyKeys  = 10   // together they cost more than a replica reads in its loop
	heavyBytes = 15e3 // of each value
)

// The accounts of a bank come first, then the listed keys, the bulk keys and the heavy keys.
var (
	listed            = kv.Prefix([]byte("k"))
	heavy             = kv.Prefix([]byte("v"))
	accountsAndListed = kv.Interval{Key: accountKeys.Key, End: listed.End}
)

func listedKey(i int) []byte { return fmt.Appendf(nil, "k%02d", i) }

func (w *world) randomListedKey() []byte { return listedKey(w.random.IntN(listedKeys)) }

func fillListed(_ *client, unique int64) kv.Op {
	var txn kv.Txn
	for i := range listedKeys {
		var padding []byte
		if i%8 == 7 { // so that most pages have a value that is stored apart
			padding = make([]byte, 600)
		}
		txn.Then = append(txn.Then, kv.Put{Key: listedKey(i), Value: fmt.Append(padding, unique)})
	}
	return txn
}

func fillHeavy(_ *client, unique int64) kv.Op {
	var txn kv.Txn
	for i := range heavyKeys {
		txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, "v", i), Value: fmt.Append(make([]byte, heavyBytes), unique)})
	}
	return txn
}

// changeListed creates, changes and deletes listed keys. Some values are stored apart from their keys.
func changeListed(c *client, unique int64) kv.Op {
	w := c.w
	at := w.random.IntN(listedKeys)
	put := kv.Put{Key: listedKey(at), Value: fmt.Append(make([]byte, pick(w, 0, 0, 0, 600)), unique)}
	remove := kv.DeleteRange{Interval: kv.Interval{Key: listedKey(at + 1), End: fmt.Append(listedKey(at+1), unique)}}
	return pick[kv.Op](w, put, put, put, put, put, remove, kv.Txn{Then: []kv.Op{put, remove}})
}

// changeAndCompact adds a compaction to about one in so many changes.
func changeAndCompact(rate int) workload {
	return func(c *client, unique int64) kv.Op {
		if c.w.oneIn(rate) {
			return c.once(kv.Compact{Revision: max(int64(c.space.revision())-pick[int64](c.w, 0, 0, 3), 1)}, unique)
		}
		return changeListed(c, unique)
	}
}

// rangeReader makes one indexed read at a time with a real session.
type rangeReader struct {
	*client
	audit     *rangeAudit
	intervals []kv.Interval // that it chooses from
	current   *indexedRead  // the last that it began
	left      int           // steps, with the running one
}

// readStep begins a read, or the first page of a list, and calls then after the last result.
type readStep func(r *rangeReader, then func())

func (a *rangeAudit) newReader(intervals ...kv.Interval) *rangeReader {
	r := &rangeReader{client: a.w.user(a.k), audit: a, intervals: intervals, current: &indexedRead{}}
	a.readers = append(a.readers, r)
	return r
}

// loop runs so many steps in turn, with pauses of up to think.
func (r *rangeReader) loop(step readStep, count int, think millis) {
	if r.left = count; count > 0 {
		r.w.after(r.w.between(0, think), func() { step(r, func() { r.loop(step, r.left-1, think) }) })
	}
}

// repeat runs so many steps and waits for them.
func (r *rangeReader) repeat(step readStep, count int) {
	r.loop(step, count, 0)
	r.wait()
}

func (r *rangeReader) wait() { r.w.await("a reader", func() bool { return r.left == 0 }) }

// unique makes an operation differ from all others, as the check of an ordered one requires.
// Negated, it stands for the present revision.
func (r *rangeReader) unique() int64 { return int64(len(r.w.truth.ops) + 1) }

// read begins an exact read, or the page that follows another.
func (r *rangeReader) read(op kv.Op, keys kv.Interval, previous *indexedRead, then func()) {
	w, d := r.w, r.audit.begin(op, keys)
	w.logf("reader %x begins a %T", r.key[:2], op)
	r.current, d.exact = d, previous == nil
	d.then = func() {
		if w.Coverage["ranges"]++; !d.unordered {
			w.Coverage["ranges ordered"]++
		}
		clear(d.results)
		w.after(0, then) // the session is still reporting its results
	}
	r.register(&d.operation)
	read := session.Read{Token: r.tokens, Op: d.bytes, Deadline: noDeadline, Kind: session.IndexedRead, Exact: d.exact}
	if !d.exact {
		if previous.unordered {
			d.first = previous.first
		}
		read.Page, read.After = true, previous.horizon
		w.Coverage["later pages"]++
	}
	r.core.Ask(read)
	r.step()
}

// anyRead is a random step.
func anyRead(r *rangeReader, then func()) {
	pick[readStep](r.w, countedRange, countedRange, countedRange, otherRange, otherRange, otherRange,
		pastCount, comparingRead, comparingRead, pagedList, longRead)(r, then)
}

// countedRange counts more keys than it returns.
func countedRange(r *rangeReader, then func()) {
	w, keys := r.w, pick(r.w, r.intervals...)
	r.read(kv.Range{Interval: keys, Revision: -r.unique(), Limit: w.between(1, 5), CountOnly: w.oneIn(3), Part: w.oneIn(2)}, keys, nil, then)
}

func wholeList(r *rangeReader, then func()) {
	keys := pick(r.w, r.intervals...)
	r.read(kv.Range{Interval: keys, Revision: -r.unique(), Part: true}, keys, nil, then)
}

func otherRange(r *rangeReader, then func()) {
	w := r.w
	op := pick(w, kv.Range{}, kv.Range{Part: true}, kv.Range{KeysOnly: true}, kv.Range{Descending: true, Limit: 4},
		kv.Range{Descending: true, NoCount: true, Part: true}, kv.Range{SortBy: kv.TargetMod, Descending: true, Limit: 3},
		kv.Range{MinMod: int64(r.space.revision()), Limit: 2})
	op.Interval, op.Revision = pick(w, r.intervals...), -r.unique()
	r.read(op, op.Interval, nil, then)
}

// pastCount names a revision, which may be compacted or not reached yet.
func pastCount(r *rangeReader, then func()) {
	keys, revision := pick(r.w, r.intervals...), max(int64(r.space.revision())+r.w.between(-8, 1), 1)
	r.read(kv.Range{Interval: keys, Revision: revision, CountOnly: true, Limit: r.unique()}, keys, nil, then)
}

// comparingRead is a transaction whose branch depends on the writes that run beside it.
func comparingRead(r *rangeReader, then func()) {
	w, keys := r.w, pick(r.w, r.intervals...)
	unchanged := kv.Compare{Interval: listed, Target: kv.TargetMod, Relation: kv.Less, Number: int64(r.space.revision()) + w.between(1, 3)}
	txn := kv.Txn{Compares: []kv.Compare{pick(w, unchanged, unchanged, kv.Absent(w.randomListedKey()))},
		Then: []kv.Op{kv.Range{Interval: keys, Revision: -r.unique(), Limit: 3}}, Else: []kv.Op{kv.Range{Interval: keys, CountOnly: true}}}
	for range 8 {
		single := kv.Range{Interval: kv.Key(w.randomListedKey())}
		txn.Then, txn.Else = append(txn.Then, single), append(txn.Else, single)
	}
	w.Coverage["read-only transactions"]++
	r.read(txn, keys, nil, then)
}

// longRead passes the listed keys so often that it needs a worker, and yet has a short result.
func longRead(r *rangeReader, then func()) {
	txn := kv.Txn{Then: []kv.Op{kv.Range{Interval: accountsAndListed, Revision: -r.unique(), Limit: 8}}}
	for range listedKeys {
		txn.Then = append(txn.Then, kv.Range{Interval: listed, CountOnly: true, MinMod: 1})
	}
	r.read(txn, accountsAndListed, nil, then)
}

// pagedList reads up to three pages at the revision of the first.
func pagedList(r *rangeReader, then func()) {
	op := kv.Range{Interval: pick(r.w, r.intervals...), Revision: -r.unique(), Limit: r.w.between(4, 30), Part: true}
	r.read(op, op.Interval, nil, func() { r.continueList(op, 2, then) })
}

func (r *rangeReader) continueList(op kv.Range, pages int, then func()) {
	previous := r.current
	if previous.refused || pages == 0 {
		then()
		return
	}
	result, err := kv.DecodeResult(previous.result)
	r.w.check(err)
	page, _ := result.Reply.(kv.RangeReply)
	if !page.More {
		then()
		return
	}
	if op.Revision <= 0 {
		op.Revision = max(result.Revision, int64(previous.version))
	}
	op.Key, op.End, op.NoCount = page.Next, fmt.Appendf(nil, "%s%d", op.End, r.unique()), r.w.oneIn(2)
	r.read(op, op.Interval, previous, func() { r.continueList(op, pages-1, then) })
}
