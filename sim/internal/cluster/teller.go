package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// teller is a client of a bank: one key, with a session in each keyspace. It speaks the protocol
// of transactions and snapshots itself, without package client.
type teller struct {
	*bank
	signer   auth.Signer
	offset   millis // of its clock
	sessions []*client
	open     int            // operations, and steps that are scheduled
	signed   []*transaction // oldest first
	process  *clientProcess // may be nil
}

func (b *bank) newTeller() *teller {
	w := b.w
	t := &teller{bank: b, signer: w.users[0], offset: w.between(0, w.skew)}
	w.users, b.tellers = w.users[1:], append(b.tellers, t)
	return t
}

func (t *teller) session(k *keyspace) *client {
	at := slices.IndexFunc(t.sessions, func(c *client) bool { return c.space == k })
	if at < 0 {
		at, t.sessions = len(t.sessions), append(t.sessions, t.w.newClient(k, t.signer))
		t.w.net.endpoints[t.signer.Public()] = t
		t.process.adopt(t.sessions[at])
	}
	return t.sessions[at]
}

// receive gives a frame to the sessions that it may concern.
func (t *teller) receive(from auth.PublicKey, f *wire.Frame) bool {
	for _, c := range t.sessions {
		concerned := f.Kind == control.Kind || f.Group == c.core.Config().Group
		switch message.Kind(f.Kind) {
		case message.KindReply:
			concerned = bytes.HasPrefix(f.Body, c.session[:])
		case message.KindReadAnswer: // a session counts its nonces from the end of its ID
			concerned = len(f.Body) > 8 && binary.BigEndian.Uint64(f.Body)-binary.BigEndian.Uint64(c.session[8:]) < 1<<32
		}
		if concerned {
			c.receive(from, f)
		}
	}
	return true
}

// later runs a step after a delay. do may be nil.
func (t *teller) later(delay millis, do func()) {
	t.open++
	t.w.after(delay, func() {
		if t.open--; do != nil {
			do()
		}
	})
}

// send runs an operation, and learns from a pointer. then may be nil.
func (t *teller) send(k *keyspace, op kv.Op, then func(kv.Result)) {
	o := &operation{exact: needsRevision(op)}
	if !kv.ReadOnly(op) {
		o.needs = directory.Write
	}
	t.open++
	o.bytes, o.then = t.envelope(k, op).Encode(), func() {
		r := kv.Result{Code: kv.CodeMalformed} // stands for a refusal
		if !o.refused {
			var err error
			r, err = kv.DecodeResult(o.result)
			t.w.check(err)
		}
		if r.Revision = max(r.Revision, int64(o.version)); r.Code == kv.CodeSplit {
			t.table.pointers[k], _ = shard.Decode(r.Reply.(kv.ShardReply).Header)
		}
		if t.open--; then != nil {
			t.later(0, func() { then(r) }) // the session is still reporting its results
		}
	}
	t.session(k).start(o)
}

// envelope returns an operation in the form that a keyspace takes.
func (t *teller) envelope(k *keyspace, op kv.Op) kv.Op {
	if t.table != nil && slices.Contains(t.table.all, k) {
		return kv.InShard{Op: op}
	}
	return op
}

// needsRevision reports whether the replicas must agree on the revision of a read.
func needsRevision(op kv.Op) bool {
	switch op := op.(type) {
	case kv.Barrier, kv.Scan:
		return true
	case kv.ReadPart:
		return op.Since == 0
	}
	return false
}

// unique returns a large number that no earlier operation has.
func (t *teller) unique() int64 { return int64(1000 + len(t.w.truth.ops)) }

// ordinary runs an event that is one operation on one keyspace. then may be nil.
func (t *teller) ordinary(e *event, k *keyspace, op kv.Op, then func()) {
	t.send(k, op, func(r kv.Result) {
		if r.Code == kv.CodeOK {
			txn, _ := r.Reply.(kv.TxnReply)
			e.reads = pairsOf(append(txn.Replies, r.Reply))
			t.history.end(e)
			t.w.Coverage["ordinary operations"]++
		}
		t.later(0, then)
	})
}

func (t *teller) read(k *keyspace, keys kv.Interval, then func()) {
	t.ordinary(t.history.begin("read"), k, kv.Range{Interval: keys, Limit: t.unique()}, then)
}

func (t *teller) put(memo account, then func()) {
	e := t.history.begin("put")
	t.ordinary(e, t.locate(memo), kv.Put{Key: memo.key, Value: entry{writer: e.number}.encode()}, then)
}

// touch writes an account again with its balance.
func (t *teller) touch(a account, then func()) {
	tx := t.draft()
	t.credit(tx, a, 0)
	t.ordinary(tx.event, tx.parts[0].k, tx.parts[0].op, then)
}

// sign gives a draft of several parts its manifest. All have one nonce, which the parts' digests make up for.
func (t *teller) sign(tx *transaction, lifetime millis) *transaction {
	m := twophase.Manifest{Client: t.signer.Public(), Deadline: startWall + t.w.now + t.offset + lifetime}
	for _, p := range tx.parts {
		m.Parts = append(m.Parts, twophase.Member{Keyspace: string(p.k.name), Digest: sha256.Sum256(p.op.Encode())})
	}
	tx.client, tx.manifest, tx.id = m.Client, m.Encode(), m.ID()
	t.all, t.signed = append(t.all, tx), append(t.signed, tx)
	return tx
}

// offer sends parts, and ignores the answers.
func (t *teller) offer(parts ...*part) {
	for _, p := range parts {
		t.send(p.k, p.request(), nil)
	}
}

// replay sends the parts of the teller's last transaction again, in new requests.
func (t *teller) replay() {
	if len(t.signed) > 0 {
		t.offer(t.sendable(t.signed[len(t.signed)-1])...)
	}
}

// sendable returns the parts whose keyspaces exist.
func (b *bank) sendable(tx *transaction) []*part {
	return slices.DeleteFunc(slices.Clone(tx.parts), func(p *part) bool { return p.k == b.nowhere })
}

// transact is what a correct client does with a signed transaction. It cancels after a refusal,
// or if not all answers have come within its patience. then may be nil.
func (t *teller) transact(tx *transaction, patience millis, then func()) {
	missing, holds, over := len(tx.parts), true, false
	giveUp := func() {
		if !over {
			over = true
			t.cancel(tx, then)
		}
	}
	for _, p := range tx.parts {
		answered := func(r kv.Result) {
			reply, accepted := r.Reply.(kv.PrepareReply)
			if !accepted {
				t.narrow(tx, aborted, "its client has seen %s refuse", p.k.name)
				giveUp()
				return
			}
			if missing, holds = missing-1, holds && reply.Holds; missing == 0 && !tx.cancelled {
				over = true
				t.learnCommit(tx, holds)
				t.later(0, then)
			}
		}
		if p.delay == 0 {
			t.send(p.k, p.request(), answered)
		} else {
			t.later(p.delay, func() { t.send(p.k, p.request(), answered) })
		}
	}
	t.w.after(patience, giveUp)
}

func (t *teller) learnCommit(tx *transaction, then bool) {
	outcome, name := branch(then)
	t.narrow(tx, outcome, "its client was told of %s", name)
	t.history.end(tx.event)
}

// cancel believes the coordinator's answer. then may be nil.
func (t *teller) cancel(tx *transaction, then func()) {
	tx.cancelled = tx.cancelled || tx.client == t.signer.Public()
	t.send(tx.parts[0].k, kv.Cancel{Manifest: tx.manifest}, func(r kv.Result) {
		switch reply, _ := r.Reply.(kv.CancelReply); {
		case reply.Aborted:
			t.narrow(tx, aborted, "its client was told of an abort")
		case reply.Committed:
			t.learnCommit(tx, reply.Succeeded)
			t.w.Coverage["outcomes from a cancellation"]++
		}
		t.later(0, then)
	})
}

// each runs an operation in several keyspaces at once. It passes nil on unless all succeed.
func (t *teller) each(spaces []*keyspace, op func(i int) kv.Op, then func([]kv.Result)) {
	results, missing := make([]kv.Result, len(spaces)), len(spaces)
	for i, k := range spaces {
		t.send(k, op(i), func(r kv.Result) {
			if results[i], missing = r, missing-1; missing > 0 {
				return
			}
			if slices.ContainsFunc(results, func(r kv.Result) bool { return r.Code != kv.CodeOK }) {
				results = nil
			}
			then(results)
		})
	}
}

// revisions reads those of some keyspaces, or passes nil on if one has split.
func (t *teller) revisions(spaces []*keyspace, then func([]int64)) {
	barrier := func(int) kv.Op {
		return kv.Barrier{Keys: kv.Interval{Key: accountKeys.Key, End: binary.BigEndian.AppendUint64(accountKeys.End[:1:1], uint64(t.unique()))}}
	}
	t.each(spaces, barrier, func(results []kv.Result) {
		var revisions []int64
		for _, r := range results {
			revisions = append(revisions, r.Revision)
		}
		then(revisions)
	})
}

// stableRevisions reads the revisions until two rounds agree. It passes nil on if none do.
func (t *teller) stableRevisions(spaces []*keyspace, last []int64, rounds int, then func([]int64)) {
	t.revisions(spaces, func(next []int64) {
		switch {
		case next == nil || slices.Equal(last, next):
			then(next)
		case rounds == 1:
			then(nil)
		default:
			t.stableRevisions(spaces, next, rounds-1, then)
		}
	})
}

// snapshot tries to read all accounts at one moment, and checks their total. then may be nil.
func (t *teller) snapshot(pause bool, then func()) {
	e, spaces := t.history.begin("snapshot"), t.spaces()
	read := func(paused bool) {
		t.stableRevisions(spaces, nil, 3, func(revisions []int64) {
			t.history.end(e)
			if pause {
				t.each(spaces, func(int) kv.Op { return kv.Pause{Token: uint64(e.number), Resume: true} }, func([]kv.Result) {})
			}
			if revisions == nil {
				t.later(0, then)
				return
			}
			t.each(spaces, func(i int) kv.Op { return kv.Range{Interval: accountKeys, Revision: revisions[i], Limit: t.unique()} }, func(results []kv.Result) {
				t.checkTotal(e, results, paused)
				t.later(0, then)
			})
		})
	}
	if !pause {
		read(false)
		return
	}
	t.each(spaces, func(int) kv.Op { return kv.Pause{Token: uint64(e.number)} }, func(results []kv.Result) {
		read(slices.ContainsFunc(results, func(r kv.Result) bool { return r.Reply.(kv.PauseReply).Paused }))
	})
}

// checkTotal takes the pages of a snapshot, which are nil if a shard has split or compacted.
func (b *bank) checkTotal(e *event, pages []kv.Result, paused bool) {
	if pages == nil {
		return
	}
	total := int64(0)
	for _, r := range pages {
		for _, pair := range r.Reply.(kv.RangeReply).KVs {
			e.reads, total = append(e.reads, pair), total+b.history.decode(pair.Value).balance
		}
	}
	want := int64(openingBalance * len(b.accounts))
	b.w.require(total == want, "I21: the total of %v is %d, not %d", e, total, want)
	if b.w.Coverage["snapshots"]++; paused {
		b.w.Coverage["paused snapshots"]++
	}
}

// step does one random thing that a correct client does.
func (t *teller) step(then func()) {
	w, a := t.w, pick(t.w, t.accounts...)
	switch w.random.IntN(16) {
	case 0, 1:
		t.read(t.locate(a), kv.Key(a.key), then)
	case 2:
		t.read(t.locate(a), accountKeys, then)
	case 3:
		t.put(pick(w, t.memos...), then)
	case 4:
		t.touch(a, then)
	case 5:
		t.snapshot(w.oneIn(2), then)
	case 6, 7:
		t.query(then)
	case 8:
		t.contend(then)
	case 9:
		t.scan(t.locate(a), then)
	default:
		t.pay(then)
	}
}

// pay runs a random transfer, which is an ordinary transaction if it has one keyspace.
func (t *teller) pay(then func()) {
	if w, tx := t.w, t.randomTransfer(); len(tx.parts) == 1 {
		t.ordinary(tx.event, tx.parts[0].k, tx.parts[0].op, then)
	} else {
		tx.ticket = t.ticket()
		tx.mustHold = tx.ticket != 0 && w.oneIn(3)
		t.transact(t.sign(tx, w.between(second/2, 2*second)), pick(w, w.between(1, 60), second, second, 5*second), then)
	}
}

// run starts a closed loop of so many steps, with pauses of up to think.
func (t *teller) run(count int, think millis, step func(then func())) {
	if count > 0 {
		t.later(t.w.between(0, think), func() { step(func() { t.run(count-1, think, step) }) })
	}
}
