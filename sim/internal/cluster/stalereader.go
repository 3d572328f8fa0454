package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// staleReader makes the calls of package client in a clientProcess, and tells the audit of them.
type staleReader struct {
	*clientProcess
	audit  *staleAudit
	maxAge millis // of its stale reads
}

// call runs an operation once the process is awake. The bank is not idle until it ends. then may be nil.
func (r *staleReader) call(then func(), do func(done func())) {
	r.reader.open++
	r.whenAwake(func() {
		do(func() {
			r.reader.open--
			r.reader.later(0, then)
		})
	})
}

// put writes a memo. After a split it may only learn the pointer.
func (r *staleReader) put(memo account, then func()) {
	r.call(then, func(done func()) {
		t := r.writer
		k, op := t.locate(memo), kv.Put{Key: memo.key, Value: entry{writer: t.history.begin("put").number}.encode()}
		t.send(k, op, func(result kv.Result) {
			if h := r.audit.of(k); result.Code == kv.CodeOK {
				h.acks = append(h.acks, acknowledgement{to: r.clientProcess, at: r.w.now, put: string(t.envelope(k, op).Encode())})
			}
			done()
		})
	})
}

// transfer runs a transaction between two keyspaces. After its patience it asks the coordinator for the outcome.
func (r *staleReader) transfer(from, to account, patience millis, then func(committed bool)) {
	t := r.writer
	tx := t.sign(t.transfer(from, to), 2*second)
	t.transact(tx, patience, func() {
		if tx.ended == 0 {
			then(false)
			return
		}
		if tx.cancelled {
			r.discards++
		}
		for _, p := range tx.parts {
			h := r.audit.of(p.k)
			h.acks = append(h.acks, acknowledgement{to: r.clientProcess, at: r.w.now, part: p})
		}
		then(true)
	})
}

// session returns one of the two in a keyspace, and its reader of indexed reads.
func (r *staleReader) session(k *keyspace) *rangeReader {
	c := r.reader.session(k)
	if r.deafTo == nil && r.w.oneIn(3) {
		c = r.writer.session(k)
	}
	return &rangeReader{client: c, audit: r.audit.of(k).rangeAudit, intervals: []kv.Interval{accountKeys}}
}

// read makes a stale get or range, which is an ordinary one while the keyspace moves. It asks a quorum again after a refusal.
func (r *staleReader) read(s *rangeReader, op kv.Range, exact bool, then func()) {
	w, k := r.w, s.space
	op.Revision = -s.unique()
	d := s.audit.begin(r.reader.envelope(k, op), op.Interval)
	w.logf("client %x begins a read of %s in %s within %d ms", s.key[:2], op.Key, k.name, r.maxAge)
	s.current, d.exact = d, exact
	d.then = func() {
		if isRange(d.result) {
			w.after(0, then) // the session is still reporting its results
			return
		}
		w.Coverage["refusals of stale reads"]++
		d.refused = true
		w.after(0, func() { r.reader.read(k, op.Interval, then) })
	}
	s.follow()
	s.register(&d.operation)
	read := session.Read{Token: s.tokens, Op: d.bytes, Deadline: noDeadline, Exact: exact}
	if exact {
		read.Kind = session.IndexedRead
	}
	if s.path.IsMoving() {
		w.Coverage["reads of a moving keyspace"]++
	} else {
		h := r.audit.of(k)
		d.stale = &staleRead{by: r.clientProcess, history: h, began: w.now, maxAge: r.maxAge, acks: len(h.acks)}
		read.Stale = r.staleness(r.maxAge)
	}
	s.core.Ask(read)
	w.after(0, s.step) // the reads of one millisecond may share a question
}

// get is a stale read of one key.
func (r *staleReader) get(a account, then func()) {
	r.call(then, func(done func()) {
		r.read(r.session(r.reader.locate(a)), kv.Range{Interval: kv.Key(a.key)}, false, done)
	})
}

// scan is a stale range of all keys beside an account.
func (r *staleReader) scan(a account, then func()) {
	r.call(then, func(done func()) { r.read(r.session(r.reader.locate(a)), kv.Range{Interval: accountKeys}, true, done) })
}

// list is scan in pages of one key.
func (r *staleReader) list(a account, then func()) {
	r.call(then, func(done func()) {
		s, op := r.session(a.home), kv.Range{Interval: accountKeys, Limit: 1, Part: true}
		r.read(s, op, true, func() { s.continueList(op, 2, done) })
	})
}

// getLinearizably and scanLinearizably are ordinary reads, which have first rounds too.
func (r *staleReader) getLinearizably(a account, then func()) {
	r.call(then, func(done func()) { r.reader.read(r.reader.locate(a), kv.Key(a.key), done) })
}

func (r *staleReader) scanLinearizably(a account, then func()) {
	r.call(then, func(done func()) { pick[readStep](r.w, countedRange, otherRange)(r.session(a.home), done) })
}

// readStale makes one to three stale reads of an account at once, and calls then after the first.
func (r *staleReader) readStale(a account, then func()) {
	kinds := []func(account, func()){r.get, r.get, r.scan}
	if a.home != nil {
		kinds = append(kinds, r.list)
	}
	for range pick(r.w, 0, 0, 0, 1, 2) {
		pick(r.w, kinds...)(a, nil)
	}
	pick(r.w, kinds...)(a, then)
}

// readAny is readStale, or else an ordinary read.
func (r *staleReader) readAny(a account, then func()) {
	kinds := slices.Repeat([]func(account, func()){r.readStale}, 6)
	if a.home != nil {
		kinds = append(kinds, r.scanLinearizably)
	}
	pick(r.w, append(kinds, r.getLinearizably)...)(a, then)
}
