package cluster

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// rogue is a teller that breaks the protocol. Its transactions keep the total if they are atomic.
type rogue struct{ *teller }

// newRogue returns one that can play every trick. No move may be under way.
func (b *bank) newRogue() rogue {
	t, name := &b.w.truth, fmt.Append(nil, "nowhere", b.w.seed)
	b.nowhere = t.addNamed(name, t.ledger(t.dir.Owner(name).ID))
	return rogue{b.newTeller()}
}

// trick is what a rogue does with a new transaction of its own.
type trick struct {
	name string
	run  func(rogue, *transaction)
}

var tricks = []trick{
	{"stops", func(r rogue, tx *transaction) { r.offer(tx.parts...) }},
	{"sends some parts", func(r rogue, tx *transaction) { r.offer(r.allButOne(tx)...) }},
	{"abandons wanted locks", rogue.desert},
	{"abandons its turn", rogue.squat},
	{"sends false parts", rogue.falsify},
	{"sends rival parts", rogue.rival},
	{"replays its parts", rogue.repeatOwn},
	{"replays other parts", rogue.repeatOthers},
	{"cancels late", rogue.cancelLate},
	{"cancels for others", rogue.cancelOthers},
	{"prepares at the deadline", rogue.straddle},
	{"names an unknown keyspace", rogue.invent},
	{"asks for a distant deadline", func(r rogue, _ *transaction) { r.offer(r.allButOne(r.attempt(30 * second))...) }},
}

// attempt signs a random transfer of several parts.
func (r rogue) attempt(lifetime millis) *transaction {
	for {
		if tx := r.randomTransfer(); len(tx.parts) > 1 {
			return r.sign(tx, lifetime)
		}
	}
}

func (r rogue) play(x trick) {
	r.w.logf("the rogue %s", x.name)
	r.w.Coverage["rogue "+x.name]++
	x.run(r, r.attempt(r.w.between(second/4, second)))
}

func (r rogue) step(then func()) {
	r.play(pick(r.w, tricks...))
	r.later(0, then)
}

func (r rogue) allButOne(tx *transaction) []*part {
	at := r.w.random.IntN(len(tx.parts))
	return slices.Delete(slices.Clone(tx.parts), at, at+1)
}

// counterfeit returns a part that would make money, under the manifest of a true one.
func (r rogue) counterfeit(p *part) *part {
	a := pick(r.w, r.accounts...)
	return &part{tx: p.tx, k: r.locate(a), op: kv.Txn{Then: []kv.Op{kv.Put{Key: a.key, Value: entry{1000, p.tx.number, true}.encode()}}}}
}

// falsify replaces one part by one that is not in the manifest, or by that of another keyspace.
func (r rogue) falsify(tx *transaction) {
	p := tx.parts[1]
	forged := pick(r.w, r.counterfeit(p), &part{tx: tx, k: p.k, op: tx.parts[0].op}, &part{tx: tx, k: p.k})
	r.offer(append([]*part{tx.parts[0], forged}, tx.parts[2:]...)...)
}

// rival sends the parts of two transactions with one nonce and deadline, and false ones, in any order.
func (r rogue) rival(tx *transaction) {
	other := r.attempt(tx.id.Deadline - startWall - r.w.now - r.offset)
	parts := slices.Concat(tx.parts, r.allButOne(other), []*part{r.counterfeit(tx.parts[0]), {tx: tx, k: other.parts[0].k, op: other.parts[0].op}})
	for _, p := range parts {
		r.later(r.w.between(1, 30), func() { r.offer(p) })
	}
}

// repeatOwn sends parts again in new requests, before and after their transaction has ended.
func (r rogue) repeatOwn(tx *transaction) {
	r.offer(tx.parts...)
	r.later(r.w.between(1, second/2), func() { r.offer(tx.parts...) })
	// A delayed part stands for a correct client, which trusts a refusal because it sends each part once.
	r.offer(slices.DeleteFunc(r.sendable(pick(r.w, r.signed...)), func(p *part) bool { return p.tx.hasDelayedPart() })...)
}

// overheard returns one of the last transactions of other clients, or else its argument.
func (r rogue) overheard(tx *transaction) *transaction {
	for _, other := range slices.Backward(r.all) {
		if other.client != r.signer.Public() && !r.w.oneIn(4) {
			return other
		}
	}
	return tx
}

func (r rogue) repeatOthers(tx *transaction) { r.offer(r.overheard(tx).parts...) }

// cancelLate cancels around the decision or after the deadline, also at a participant.
func (r rogue) cancelLate(tx *transaction) {
	r.offer(tx.parts...)
	r.later(pick(r.w, r.w.between(1, 80), r.w.between(1, 2*second)), func() {
		r.send(tx.parts[1].k, kv.Cancel{Manifest: tx.manifest}, nil)
		r.cancel(tx, nil)
	})
}

func (r rogue) cancelOthers(tx *transaction) { r.cancel(r.overheard(tx), nil) }

// straddle sends one part about when the deadline passes, or when its absence is noticed.
func (r rogue) straddle(tx *transaction) {
	w, late := r.w, pick(r.w, tx.parts...)
	r.offer(slices.DeleteFunc(slices.Clone(tx.parts), func(p *part) bool { return p == late })...)
	r.later(tx.id.Deadline-startWall-w.now+pick(w, w.between(-w.skew-40, 10), w.between(0, second/2)), func() { r.offer(late) })
}

// invent names a keyspace that nobody has used, as the coordinator or as a participant.
func (r rogue) invent(*transaction) {
	tx := r.randomTransfer()
	nowhere := &part{tx: tx, k: r.nowhere}
	tx.parts = slices.Insert(tx.parts, r.w.random.IntN(2), nowhere)
	r.offer(r.sendable(r.sign(tx, pick(r.w, second/2, 2*second)))...)
	r.waitFor(tx)
}

// desert leaves out a part of a transaction with a late deadline, and has reads wait for the others.
func (r rogue) desert(*transaction) {
	tx := r.attempt(5 * second)
	r.offer(r.allButOne(tx)...)
	r.waitFor(tx)
}

// waitFor reads the accounts in a transaction's keyspaces, once its parts have had time to arrive.
func (r rogue) waitFor(tx *transaction) {
	for _, p := range r.sendable(tx) {
		r.later(r.w.between(100, second), func() { r.read(p.k, accountKeys, nil) })
	}
}

// squat takes a place in a queue, or claims an exclusive turn, and never uses it.
func (r rogue) squat(*transaction) {
	a := pick(r.w, r.accounts...)
	ticket := uint64(r.unique())
	if ticket%2 == 0 {
		r.claim(a, ticket, nil)
		return
	}
	r.send(r.locate(a), kv.Queue{Ticket: ticket, Writes: [][]byte{a.key}}, nil)
}

// lock has a transaction that lacks its other part lock an account until its deadline.
func (r rogue) lock(a account, lifetime millis) {
	tx := r.transfer(a, r.apartFrom(a)[0])
	if r.w.oneIn(2) {
		slices.Reverse(tx.parts)
	}
	r.offer(r.sign(tx, lifetime).in(r.locate(a)))
}

// forge has all liars, and the hostile client with all its keys, send and state a false notice.
func (b *bank) forge(notice twophase.Notice) {
	w, list := b.w, []twophase.Notice{notice}
	for _, n := range w.running() {
		if n.liar != nil {
			n.liar.forge(notice)
		}
	}
	if h := w.hostile; h != nil && w.oneIn(4) {
		from, to := w.truth.dir.Owner([]byte(notice.From)), w.truth.dir.Owner([]byte(notice.To))
		for _, s := range h.keys() {
			h.tell(s, to, &control.Notices{Sender: from.ID, List: list})
			h.submit(s, to, h.request(s, pbft.ClusterKeyspace, w.newSession(), control.EncodeOp(to.ID, &control.Notify{List: list})))
		}
	}
}

// link returns the one on which a part hears from another.
func (p *part) link(from *part) twophase.Link {
	return twophase.Link{ID: p.tx.id, From: string(from.k.name), To: string(p.k.name)}
}

// forgeOften forges so many notices for parts that hold locks.
func (b *bank) forgeOften(count int) {
	w := b.w
	if locked := b.lockedIn(nil); len(locked) > 0 {
		p := pick(w, locked...)
		link := p.link(p.tx.parts[0])
		if count--; p.coordinates() {
			link = p.link(pick(w, p.tx.parts[1:]...))
		}
		b.forge(twophase.Notice{Link: link, Kind: falseKind(link, p.coordinates())})
	}
	if count > 0 && !b.idle() {
		w.after(w.between(1, 200), func() { b.forgeOften(count) })
	}
}
