package cluster

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/readtxn"
	"github.com/tagma-db/tagma/kv"
)

// The keyspaces of the first two memos each have a marker. Transactions create and delete both
// together, and a restore deletes both, so a reader must find them equal or both missing [I21].
const markers = 2

var markerKey = []byte("marker")

// flip drafts a transaction that creates the markers if they are missing, and otherwise deletes them.
func (b *bank) flip() *transaction {
	tx := b.draft()
	var write kv.Op = kv.DeleteRange{Interval: kv.Key(markerKey)}
	if len(b.memos[0].home.pairs(kv.Key(markerKey))) == 0 {
		write = kv.Put{Key: markerKey, Value: entry{writer: tx.number}.encode()}
	}
	for _, memo := range b.memos[:markers] {
		b.jot(tx, memo)
		p := tx.in(memo.home)
		p.op.Then = append(p.op.Then, write)
	}
	return tx
}

// query is a transaction that reads the markers and some accounts without locks.
type query struct {
	by     *teller
	tx     *transaction
	reader *readtxn.Reader
}

func (t *teller) newQuery(accounts ...account) *query {
	tx := t.draft()
	read := func(k *keyspace, key []byte) {
		p, op := t.partOf(tx, k), kv.Range{Interval: kv.Key(key), Limit: int64(tx.number)} // the limit makes it unique
		p.op.Then, p.op.Else = append(p.op.Then, op), append(p.op.Else, op)
	}
	for i, memo := range t.memos[:markers] {
		read(memo.home, markerKey)
		read(memo.home, []byte{'z', byte(i)}) // it never exists, and makes the two parts differ
	}
	for _, a := range accounts {
		read(t.locate(a), a.key)
	}
	var parts []kv.Txn
	for _, p := range tx.parts {
		parts = append(parts, p.op)
	}
	return &query{t, tx, readtxn.New(parts)}
}

// round sends each part after a delay of up to spread, and goes on until the query ends.
func (q *query) round(spread millis, then func()) {
	t, parts := q.by, q.tx.parts
	results, missing := make([]kv.Result, len(parts)), len(parts)
	answered := func() {
		if slices.ContainsFunc(results, func(r kv.Result) bool { return r.Code != kv.CodeOK }) {
			t.later(0, then)
			return
		}
		switch q.step(results) {
		case readtxn.Continue:
			q.round(spread, then)
		case readtxn.Lock:
			q.lock(then)
		default:
			t.later(0, then)
		}
	}
	for i, p := range parts {
		t.later(t.w.between(0, spread), func() {
			t.send(p.k, q.reader.Op(i), func(r kv.Result) {
				if results[i], missing = r, missing-1; missing == 0 {
					answered()
				}
			})
		})
	}
}

// step takes the results of a round, and checks those of the last.
func (q *query) step(results []kv.Result) readtxn.Verdict {
	t, checking := q.by, q.reader.Op(0).Since != 0
	verdict := q.reader.Step(results)
	if verdict != readtxn.Done {
		if checking {
			t.w.Coverage["lock-free reads that found a change"]++
		}
		return verdict
	}
	_, replies := q.reader.Result()
	t.history.end(q.tx.event)
	if t.noteReads(q.tx.event, pairsOf(slices.Concat(replies...))) {
		t.w.Coverage["lock-free reads of present keys"]++
	} else {
		t.w.Coverage["lock-free reads of missing keys"]++
	}
	return verdict
}

// lock runs the query as a transaction with read locks.
func (q *query) lock(then func()) {
	q.tx.ticket = q.by.ticket()
	q.by.transact(q.by.sign(q.tx, second), second, then)
}

// noteReads takes all that a transaction has read, and reports whether the markers are among it.
func (c *commits) noteReads(e *event, pairs []kv.KV) (marked bool) {
	var found []string
	for _, pair := range pairs {
		if bytes.Equal(pair.Key, markerKey) {
			found = append(found, string(pair.Value))
		} else {
			e.reads = append(e.reads, pair)
		}
	}
	c.w.require(len(found) == 0 || len(found) == markers && found[0] == found[1], "I21: %v has read the markers %q, which never existed together", e, found)
	return len(found) > 0
}

// query reads the markers and two accounts, while the markers change up to twice.
func (t *teller) query(then func()) {
	w, q := t.w, t.newQuery(pick(t.w, t.accounts...), pick(t.w, t.accounts...))
	t.run(w.random.IntN(3), 100, func(then func()) { t.transact(t.sign(t.flip(), second), second, then) })
	q.round(pick[millis](w, 0, 100, 400), then)
}

// scan reads a keyspace's accounts as a scan across shards does. then may be nil.
func (t *teller) scan(k *keyspace, then func()) {
	e, op := t.history.begin("scan"), kv.Scan{Op: kv.Range{Interval: accountKeys, Limit: t.unique()}}
	finish := func(r kv.Result) {
		e.scanned = pairsOf([]kv.Reply{r.Reply})
		t.later(0, then)
	}
	t.send(k, op, func(r kv.Result) {
		reply, locked := r.Reply.(kv.ScanReply)
		if !locked {
			finish(r)
			return
		}
		t.w.Coverage["scans that met a lock"]++
		t.send(k, kv.Scan{Op: op.Op, Ticket: reply.Ticket}, finish)
	})
}

// isScanTicket reports whether a read's result is one that depends on locks, which references lack.
func isScanTicket(result []byte) bool {
	r, _ := kv.DecodeResult(result)
	_, is := r.Reply.(kv.ScanReply)
	return is
}
