package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Rows of a twophase.Ledger, which lie in a keyspace's session part.
const (
	rowLedger    = 0xe0 // and all above
	rowRecord    = 0xe1
	rowPart      = 0xe2
	rowOutcome   = 0xe3
	rowWriteLock = 0xe4
	rowReadLock  = 0xe5
	rowPeers     = 0xe7
	rowFence     = 0xe9
)

// outcomes is a set of the ways in which a transaction can end.
type outcomes uint8

const (
	aborted       outcomes = 1 << twophase.Aborted
	committedThen outcomes = 1 << twophase.CommittedThen
	committedElse outcomes = 1 << twophase.CommittedElse
	committed              = committedThen | committedElse
)

func branch(then bool) (outcomes, string) {
	if then {
		return committedThen, "Then"
	}
	return committedElse, "Else"
}

// transaction is one attempt of a client, and all that has become of it.
type transaction struct {
	*event
	parts    []*part // the first is the coordinator's
	client   auth.PublicKey
	manifest []byte
	id       twophase.ID
	ticket   uint64 // see kv.Prepare
	mustHold bool
	time     txnTime

	possible  outcomes // that agree with all of the evidence
	evidence  []string
	cancelled bool // its own client has asked for that
}

// part is a transaction's share in one keyspace.
type part struct {
	tx    *transaction
	k     *keyspace
	op    kv.Txn
	delay millis // after which a correct client sends it

	accepted, holds bool
	reads           []kv.KV
	locked, applied bool
	voided          bool    // its keyspace was deleted while it was locked
	record          string  // its row; empty once that has gone
	peers           string  // the row that a wide record has beside it
	kept            bool    // its outcome has a row
	barred          bool    // its fence has a row
	fencedIn        *ledger // the group that stored that row for a waiter, or nil
}

func (p *part) request() kv.Prepare {
	return kv.Prepare{Manifest: p.tx.manifest, Part: p.op, Ticket: p.tx.ticket, MustHold: p.tx.mustHold}
}

func (p *part) comparesHold() bool {
	return p.k.read(kv.Txn{Compares: p.op.Compares}).(kv.TxnReply).Succeeded
}

func (p *part) role() string {
	if p.coordinates() {
		return "coordinator"
	}
	return "participant"
}

func (p *part) coordinates() bool { return p == p.tx.parts[0] }

func (p *part) ops(then bool) []kv.Op {
	if then {
		return p.op.Then
	}
	return p.op.Else
}

func (p *part) writes(then bool) bool {
	return !kv.ReadOnly(kv.Txn{Then: p.ops(then)})
}

func (p *part) rowKey(tag byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{tag}, uint64(p.tx.id.Deadline)), p.tx.id.Hash[:]...)
}

func (p *part) row(l *ledger, tag byte, suffix ...byte) (value string, ok bool) {
	value, ok = l.rows[p.k][string(slices.Concat(p.k.hash[:], []byte{0}, p.rowKey(tag), suffix))]
	return value, ok
}

// answer is a result that a group has given to an operation that no reference repeats.
type answer struct {
	client     auth.PublicKey
	k          *keyspace
	op, result string
}

// commits is what has really become of transactions across keyspaces. It checks I20: whatever a
// keyspace does, or a client is told, excludes some outcomes, and one must remain.
type commits struct {
	w       *world
	history history
	all     []*transaction
	parts   []*part // that were accepted, in that order
	answers map[answer]bool
	doomed  *keyspace // it is about to be deleted; may be nil
	steps   []string  // of the present slot

	latestVote int64 // the latest Call.Time at which any part was prepared, in seconds
	undated    bool  // a part was prepared before protocol 9
}

func (c *commits) narrow(tx *transaction, to outcomes, format string, args ...any) {
	tx.possible, tx.evidence = tx.possible&to, append(tx.evidence, fmt.Sprintf(format, args...))
	c.w.logf("%v: %s", tx, tx.evidence[len(tx.evidence)-1])
	c.w.require(tx.possible != 0, "I20: %v has no outcome: %s", tx, strings.Join(tx.evidence, "; "))
}

// answered reports whether a group has given a client's result. c may be nil.
func (c *commits) answered(by *client, o *operation) bool {
	return c != nil && c.answers[answer{by.key, by.space, string(o.bytes), string(o.result)}]
}

// repeat follows a call that depends on locks, which references lack, and reports whether this
// is one. c may be nil.
func (c *commits) repeat(k *keyspace, x execution) bool {
	if c == nil {
		return false
	}
	if x.commit {
		c.apply(k, x)
		return true
	}
	op, _ := kv.DecodeOp(x.Op) // a damaged one is left to the reference
	r, err := kv.DecodeResult(x.result)
	c.w.check(err)
	if in, ok := op.(kv.InShard); ok {
		op = in.Op
	}
	if in, ok := op.(kv.InTurn); ok {
		op = in.Op
	}
	switch op := op.(type) {
	case kv.Prepare:
		c.prepare(k, x.Call, op, r)
	case kv.Cancel:
		if r.Code == kv.CodeOK {
			c.steps = append(c.steps, "cancellation executed")
		}
	case kv.Pause:
		if reply, _ := r.Reply.(kv.PauseReply); reply.Paused {
			k.pausedUntil, c.steps = x.Time+reply.Millis+c.w.skew, append(c.steps, "keyspace paused")
		}
	case kv.Queue:
		if reply, ok := r.Reply.(kv.QueueReply); ok && !reply.Turn {
			c.steps = append(c.steps, "caller queued")
		}
	default:
		if isScanTicket(x.result) {
			break
		}
		if r.Code == kv.CodeConflict { // the replica discards this result
			c.steps = append(c.steps, "operation waited")
		}
		return r.Code == kv.CodeConflict
	}
	c.answers[answer{x.Principal, k, string(x.Op), string(x.result)}] = true
	return true
}

var refusalNames = map[kv.Code]string{kv.CodeConflict: "conflicts", kv.CodeDeadline: "parts after their deadline",
	kv.CodeRepeatedPart: "repeated parts", kv.CodeNotInManifest: "foreign parts"}

func (c *commits) prepare(k *keyspace, call machine.Call, op kv.Prepare, r kv.Result) {
	w, by := c.w, call.Principal
	tx := c.all[slices.IndexFunc(c.all, func(tx *transaction) bool { return bytes.Equal(tx.manifest, op.Manifest) })]
	p := tx.in(k)
	reply, accepted := r.Reply.(kv.PrepareReply)
	if !accepted {
		w.Coverage[refusalNames[r.Code]]++
		if p != nil {
			c.checkRefusal(p, op, r)
		}
		return
	}
	w.require(p != nil && by == tx.client && bytes.Equal(p.op.Encode(), op.Part.Encode()), "I20: %s has accepted a part that %v does not have", k.name, tx)
	w.require(!p.accepted, "I20: %s has accepted its part of %v twice", k.name, tx)
	w.require(call.Time <= tx.id.Deadline, "I20: %s has accepted its part of %v after the deadline", k.name, tx)
	p.accepted, p.locked, p.reads = true, true, pairsOf(reply.Else)
	tx.time.vote(call)
	c.latestVote, c.undated = max(c.latestVote, tx.time.earliest), c.undated || tx.time.undated
	p.holds, c.parts = p.comparesHold(), append(c.parts, p)
	w.require(reply.Holds == p.holds, "I20: %s has given %v a false vote", k.name, tx)
	w.require(p.holds || !op.MustHold, "I22: %s has locked keys for %v, which cannot succeed", k.name, tx)
	w.logf("%v: %s has prepared", tx, k.name)
	if !p.holds {
		c.narrow(tx, ^committedThen, "a compare has failed in %s", k.name)
	} else if !slices.ContainsFunc(tx.parts, func(p *part) bool { return !p.holds }) {
		c.narrow(tx, ^committedElse, "all compares hold")
	}
	if slices.ContainsFunc(tx.parts, (*part).urged) {
		w.Coverage["parts that overtook their fence"]++
	}
	c.steps = append(c.steps, p.role()+" prepared")
}

func (tx *transaction) in(k *keyspace) *part {
	if at := slices.IndexFunc(tx.parts, func(p *part) bool { return p.k == k }); at >= 0 {
		return tx.parts[at]
	}
	return nil
}

func (tx *transaction) prepared() bool {
	return !slices.ContainsFunc(tx.parts, func(p *part) bool { return !p.accepted })
}

// pairsOf returns what the ranges among some replies have read.
func pairsOf(replies []kv.Reply) (pairs []kv.KV) {
	for _, reply := range replies {
		if r, ok := reply.(kv.RangeReply); ok {
			pairs = append(pairs, r.KVs...)
		}
	}
	return pairs
}

// apply runs the branch that the client has signed on the reference.
func (c *commits) apply(k *keyspace, x execution) {
	writer, raw := splitWriter(x.Op)
	op, _ := kv.DecodeOp(raw)
	writes, ok := op.(kv.Txn)
	if !ok { // it resumes an expiry, or only raises the keyspace's time
		kv.Machine{}.CommitPart(k.rows, x.Call, x.second)
		return
	}
	w, first := c.w, c.history.decode(writes.Then[0].(kv.Put).Value)
	tx := c.all[slices.IndexFunc(c.all, func(tx *transaction) bool { return tx.number == first.writer })]
	p := tx.in(k)
	outcome, name := branch(first.then)
	h, _ := k.header()
	w.require(tx.prepared(), "I20: %s has applied %v, of which not all parts are prepared", k.name, tx)
	w.require(p.locked && !p.applied, "I20: %s has applied %v twice, or after its locks", k.name, tx)
	w.require(!h.IsPointer(), "I20: %v is lost, because %s has split before applying it", tx, k.name)
	w.require(!p.voided, "I20: %s has applied %v after its deletion", k.name, tx)
	c.narrow(tx, outcome, "%s has applied %s", k.name, name)
	w.require(writer == nil || bytes.Contains(writer, tx.client[:16]), "%s has recorded another writer for %v", k.name, tx)
	c.checkDecision(tx, k, x.second)
	p.applied, x.Op = true, append(writer, kv.Txn{Then: p.ops(first.then)}.Encode()...)
	kv.Machine{}.CommitPart(k.rows, x.Call, x.second)
}

// noteVersions follows each call on a reference. c may be nil.
func (c *commits) noteVersions(k *keyspace) {
	if c != nil {
		c.history.note(k.pairs(accountKeys))
	}
}

// check follows a slot whose calls have been repeated. c may be nil.
func (c *commits) check(n *node, l *ledger, touched []*keyspace) {
	if c == nil {
		return
	}
	for _, p := range c.parts {
		if p.k.owner == l && slices.Contains(touched, p.k) {
			c.follow(l, p)
		}
	}
	c.followFences(l, touched)
	if k := c.doomed; k != nil && k.owner == l && len(k.machineRowsIn(l)) == 1 {
		k.restartFrom(l)
		c.doomed, c.steps = nil, append(c.steps, "keyspace deleted")
		for _, p := range c.lockedIn(k) {
			p.voided = true
			c.w.Coverage["deletions with locks"]++
		}
	}
	for _, step := range slices.Compact(c.steps) {
		c.w.reach(step, n, l.id)
	}
	c.steps = nil
	for _, p := range c.lockedIn(nil) {
		if p.k.owner == l {
			c.noteChanges(l, p, "locks")
		}
	}
}

// noteChanges counts the changes of a group that meet what a part has there: its locks or fences.
func (c *commits) noteChanges(l *ledger, p *part, what string) {
	w, s, before := c.w, l.state(), l.states[len(l.states)-2]
	if _, served := s.Serves(p.k.name); !served {
		w.Coverage["moves with "+what]++
	}
	if s.Status.Epoch != before.Status.Epoch {
		w.Coverage["epochs with "+what]++
	}
	if s.Policy.Protocol != before.Policy.Protocol {
		w.Coverage["upgrades with "+what]++
	}
	if x := w.truth.shards; x != nil && len(x.copies) > 0 && p.k == x.root() {
		w.Coverage["splits with "+what]++
	}
}

// lockedIn returns the parts that hold locks in a keyspace or, for nil, in any.
func (c *commits) lockedIn(k *keyspace) (parts []*part) {
	for _, p := range c.parts {
		if p.locked && (k == nil || p.k == k) {
			parts = append(parts, p)
		}
	}
	return parts
}

// pinnedRows are those of a reference while leases expire.
type pinnedRows struct {
	referenceRows
	pins *twophase.Ledger
}

// Ledger serves twophase.Of.
func (r pinnedRows) Ledger(bool) *twophase.Ledger { return r.pins }

// pinsIn returns a ledger that pins the leases of the keys that a keyspace's locked parts compare. c may be nil.
func (c *commits) pinsIn(k *keyspace) *twophase.Ledger {
	if c == nil {
		return nil
	}
	l := twophase.Open(twophase.Env{Rows: storage.NewMemRows(), Send: func(twophase.Notice) {}})
	for _, p := range c.lockedIn(k) {
		var leases []int64
		for _, compare := range p.op.Compares {
			for _, pair := range k.pairs(compare.Interval) {
				leases = append(leases, pair.Lease)
			}
		}
		m, _ := twophase.DecodeManifest(p.tx.manifest)
		l.Prepare(m, twophase.Part{Leases: leases}, true)
	}
	return l
}

// follow looks at a part's rows after a slot.
func (c *commits) follow(l *ledger, p *part) {
	record, _ := p.row(l, rowRecord)
	outcome, kept := p.row(l, rowOutcome)
	if kept && !p.kept {
		c.narrow(p.tx, 1<<outcome[0], "%s has recorded %s", p.k.name, [...]string{"nothing", "an abort", "Then", "Else"}[outcome[0]])
	}
	_, locked := p.row(l, rowPart)
	switch {
	case p.locked && !locked:
		c.release(p)
	case p.record != "" && record == "":
		c.steps = append(c.steps, "commit finished")
	case p.record != "" && record != p.record:
		c.steps = append(c.steps, "notice stated")
	case p.kept && !kept:
		c.steps = append(c.steps, "outcome expired")
	}
	p.record, p.kept = record, kept
	p.peers, _ = p.row(l, rowPeers, 0)
}

// release follows the end of a part's locks.
func (c *commits) release(p *part) {
	p.locked = false
	for _, then := range []bool{true, false} {
		if outcome, name := branch(then); !p.applied && !p.voided && p.writes(then) {
			c.narrow(p.tx, ^outcome, "%s has unlocked without applying %s", p.k.name, name)
		}
	}
	did := " committed"
	if p.tx.possible == aborted {
		did = " aborted"
	}
	c.steps = append(c.steps, p.role()+did)
}

// open reports whether any keyspace has a record of a transaction.
func (c *commits) open() bool {
	return slices.ContainsFunc(c.parts, func(p *part) bool { return p.locked || p.record != "" })
}

// conclude gives each transaction its outcome, once none is open. One that aborted has read nothing.
func (c *commits) conclude() {
	for _, tx := range c.all {
		if !tx.prepared() {
			c.narrow(tx, aborted, "not all parts are prepared")
		} else if !tx.cancelled {
			c.narrow(tx, committed, "all parts are prepared, and its client has not cancelled")
		}
		if tx.possible&aborted != 0 {
			c.w.Coverage["aborts"]++
			continue
		}
		_, name := branch(tx.possible == committedThen)
		c.w.Coverage["commits of "+name]++
		c.w.Coverage[fmt.Sprint("commits of ", len(tx.parts), " parts")]++
		var reads []kv.KV
		for _, p := range tx.parts {
			reads = append(reads, p.reads...)
			c.countPart(p)
		}
		c.noteReads(tx.event, reads)
	}
}

func (c *commits) countPart(p *part) {
	count := func(what string, is bool) {
		if is {
			c.w.Coverage[what]++
		}
	}
	h, _ := p.k.header()
	local := p.k.owner == p.tx.parts[0].k.owner
	count("commits in a new shard", h.Depth > 0)
	count("read locks", !p.writes(true) && !p.writes(false))
	count("commits within a group", local && !p.coordinates())
	count("commits across groups", !local)
}

// ledgerRows counts the rows of all ledgers that have one of some tags, or else any row of a
// ledger and any entry for one in the due index.
func (c *commits) ledgerRows(tags ...byte) (count int) {
	for _, l := range c.w.truth.ledgers {
		for _, k := range c.w.truth.spaces {
			for _, key := range slices.Sorted(maps.Keys(l.rows[k])) {
				tag, indexed := key[keyHead], strings.HasPrefix(key, string(dueHash[:]))
				own := !indexed && key[keyHead-1] != partMachine && tag >= rowLedger && tag != rowRestored
				if own && slices.Contains(tags, tag) || len(tags) == 0 && (own || indexed && tag > 1) {
					count++
				}
			}
		}
	}
	return count
}
