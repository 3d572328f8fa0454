package kv

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// Machine is the store as a machine.Machine. It has no state of its own.
type Machine struct{}

var _ machine.Machine = Machine{}

func newStore(rows machine.Rows, h head, call machine.Call) store {
	return store{rows: rows, head: h, time: call.Time, now: call.Time - call.LeaseLag, keyspace: call.Keyspace, client: call.Principal, room: MaxPayload, left: boundless,
		protocol: call.Protocol, floor: int64(call.Floor), limits: call.Limits, delegate: call.Delegate, loginPolicy: call.Logins,
		grants: call.Grants, permanent: call.Permanent, cluster: call.Cluster, seq: call.Seq, author: Writer{Client: WriterKey(call.Principal), Cause: CauseClient}}
}

// Execute runs the operation that call.Op encodes and returns an encoded
// Result. An operation writes nothing if its code
// is not CodeOK, unless it waits for a count (count.go). Its cost is linear in the keys of its intervals (also for
// Count), in its changes, and in no more of the history than patience says; that
// of a transaction is bounded (maxTxnRows), and from protocol version 9 on that of every operation (allowance.go).
// It panics only on rows that it has not written.
func (Machine) Execute(rows machine.Rows, call machine.Call) []byte {
	before := readHead(rows)
	s := newStore(rows, before, call)
	op, err := decodeCall(rows, call)
	if err != nil {
		return Result{Code: err.(Code), Revision: s.revision}.Encode()
	}
	reply, code := s.run(op)
	if code == CodeOK {
		s.commit(before)
	}
	result := Result{Code: code, Revision: s.revision, Reply: reply}
	if code == CodeCompacted {
		result.Compacted = s.compacted
	}
	return result.Encode()
}

var _ machine.Reader = Machine{}

// Read implements machine.Reader for operations that are ReadOnly, and for
// malformed ones. The result is that of Execute with Revision 0; the version is
// the revision.
func (Machine) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	op, err := decodeCall(rows, call)
	if err == nil && !ReadOnly(op) {
		return nil, 0, false
	}
	s := newStore(rows, readHead(rows), call)
	s.enabled = s.enabled && !forReceipt(rows)
	if err != nil {
		return Result{Code: err.(Code)}.Encode(), uint64(s.revision), true
	}
	if scope := readindex.ScopeOf(rows); scope != nil && !s.enterScope(scope, op) {
		return nil, 0, false
	}
	reply, code := s.run(op)
	r := Result{Code: code, Reply: reply}
	if code == CodeCompacted {
		r.Compacted = s.compacted
	}
	return r.Encode(), uint64(s.revision), true
}

// Version implements machine.Reader: it is the revision.
func (Machine) Version(rows machine.Rows) uint64 { return uint64(readHead(rows).revision) }

var _ machine.Saver = Machine{}

// Grows implements machine.Saver: a Put does, a Txn that may put, a Grant, access
// rules, and a Prepare that may put or has long keys.
func (Machine) Grows(b []byte) bool { return anyOf(b, grows) }

func grows(o Op) bool {
	switch o := o.(type) {
	case Put, Grant, Replay, ShareLogin:
		return true
	case Prepare:
		return contains(o.Part, grows) || locksMuch(o.Part)
	case Access:
		return o.Do == UserAdd || o.Do == UserGrant || o.Do == RoleAdd || o.Do == RoleGrant
	}
	return false
}

// Tells implements machine.Saver: with pairs, present or previous, an answer is
// long, and so is one with keys.
func (Machine) Tells(b []byte) bool {
	return anyOf(b, func(o Op) bool {
		switch o := o.(type) {
		case Range:
			return !o.CountOnly
		case Put:
			return o.PrevKV
		case DeleteRange:
			return o.PrevKV
		case ReadPart:
			return o.Since == 0
		case TimeToLive:
			return o.Keys
		case Changes, KeyChanges, ChangeLog, Versions, Leases, LeaseKeys, Prepare:
			return true
		case Access:
			return o.Do.asks() && o.Do != LoginList // earlier builds, which cannot decode that, say false
		}
		return false
	})
}

// anyOf reports whether an operation, or one of a transaction, is as said.
func anyOf(b []byte, is func(Op) bool) bool {
	d := lenientDecoder()
	op, err := d.decode(b)
	return err == nil && contains(op, is)
}

// contains looks at an operation, whoever it is for, and at all that a transaction holds.
func contains(op Op, is func(Op) bool) bool {
	op = withoutTable(bare(op))
	if scan, ok := op.(Scan); ok {
		op = scan.Op
	}
	txn, ok := op.(Txn)
	if !ok {
		return is(op)
	}
	within := func(o Op) bool { return contains(o, is) }
	return slices.ContainsFunc(txn.Then, within) || slices.ContainsFunc(txn.Else, within)
}

// ReadOnly reports whether an operation writes nothing in any state, nor depends on
// the time: a Range, Changes, an Access that asks, or a Txn that holds nothing else.
func ReadOnly(op Op) bool {
	return !contains(op, func(o Op) bool {
		switch o := o.(type) {
		case Range, Changes, KeyChanges, ChangeLog, Versions, LeaseKeys, GetLimits, GetShard, GetHistory, GetRetention, Barrier, ReadPart:
			return false
		case Access:
			return !o.Do.asks()
		case SingleUseLogin:
			return !o.onlyTests()
		}
		return true
	})
}

// run does what the shard header, the grants and the rules allow.
func (s *store) run(op Op) (Reply, Code) {
	if op, ok := bare(op).(Cancel); ok {
		return s.cancel(op)
	}
	switch op, code := s.enterShard(op); code {
	case CodeOK:
		reply, code := s.runAllowed(op)
		if code == CodeNoRight {
			reply = *s.missing
		}
		return reply, code
	case CodeSplit:
		return s.shardReply(), code
	default:
		return nil, code
	}
}

func (s *store) runAllowed(op Op) (Reply, Code) {
	if !protocol.Has(s.protocol, protocol.Sweeps) && contains(op, isSweep) {
		return nil, CodeMalformed
	}
	if LimitsAt(s.protocol, s.limits).isLongReplay(op) { // before rights and locks are looked up for each event
		return nil, CodeTooManyRows
	}
	if s.permanent && erases(op) {
		return nil, CodePermanent
	}
	if code := s.checkGrants(op); code != CodeOK {
		return nil, code
	}
	if reply, code, ok := s.runLoginOp(op); ok {
		return reply, code
	}
	op, code := s.judge(op)
	if code != CodeOK {
		return nil, code
	}
	return s.runUnlessWaiting(op)
}

func (s *store) dispatch(op Op) (Reply, Code) {
	switch op := op.(type) {
	case Prepare:
		return s.prepare(op)
	case Queue:
		return s.queue(op, (*twophase.Ledger).Queue)
	case Pause:
		return s.pause(op)
	case ReadPart:
		return s.readPart(op)
	case Scan:
		return s.runScan(op)
	case Barrier:
		return CompactReply{}, CodeOK
	case Access:
		return s.access(op)
	case Compact:
		return s.compact(op)
	case Sweep:
		return s.runSweep(op)
	case Drop:
		return s.drop(op)
	case Grant:
		return s.grant(op)
	case Revoke:
		return s.revoke(op)
	case KeepAlive:
		return s.keepAlive(op)
	case TimeToLive:
		return s.timeToLive(op)
	case TableLease:
		return s.tableLease(op)
	case Leases:
		return s.leases(op)
	case Changes:
		return s.changesOf(op, allKeys)
	case KeyChanges:
		return s.changesOf(op.Changes, op.Keys)
	case ChangeLog:
		return s.changeLog(op)
	case Versions:
		return op.run(s)
	case LeaseKeys:
		return s.leaseKeys(op, pageItems), CodeOK
	case GetLimits:
		return LimitsAt(s.protocol, s.limits), CodeOK
	case GetShard:
		return s.shardReply(), CodeOK
	case GetHistory:
		return op.run(s)
	case SetRetention:
		return s.setRetention(op)
	case GetRetention:
		return readRetention(s.rows), CodeOK
	case InitShard:
		return s.initShard(op)
	case Range:
		if s.whole = true; protocol.Has(s.protocol, protocol.PagedReads) && op.Part && op.Revision <= 0 {
			s.room = firstPartBytes
		}
	case Replay:
		return s.replay(op)
	case Skip:
		return s.runSkip(op)
	case Txn:
		return s.txn(op)
	}
	return s.applyAlone(op)
}

func isDelete(op Op) bool {
	_, ok := op.(DeleteRange)
	return ok
}

// applyAlone runs an operation that could also be part of a transaction.
func (s *store) applyAlone(op Op) (Reply, Code) {
	var replies [1]Reply
	if part, ok := op.(Range); ok && !part.Part || isDelete(op) { // a Part ends by itself
		s.left = s.allowance(s.left)
	}
	if code := s.apply([]Op{op}, replies[:]); code != CodeOK {
		return nil, code
	}
	return replies[0], CodeOK
}

func (s *store) txn(op Txn) (Reply, Code) {
	s.left = s.txnRows(op)
	p := &path{}
	s.choose(op, p)
	if len(p.ops) > MaxTxnOps {
		s.room /= 2 // each reply may also name a key to go on with
	}
	p.replies = make([]Reply, len(p.ops))
	s.author.MultiKey = writesSeveral(p.ops)
	if code := s.apply(p.ops, p.replies); code != CodeOK {
		return nil, code
	}
	return p.reply(op), CodeOK
}

// path is what a transaction does, with those within it, in order.
type path struct {
	held    []bool // whether the compares of each transaction hold
	ops     []Op   // of the branches that run, none a Txn
	replies []Reply
}

// choose judges the compares of a transaction, and of those in the branch that runs.
func (s *store) choose(op Txn, p *path) {
	held := s.holdAll(op.Compares)
	p.held = append(p.held, held)
	for _, o := range op.branch(held) {
		if within, ok := o.(Txn); ok {
			s.choose(within, p)
		} else {
			p.ops = append(p.ops, o)
		}
	}
}

func (op Txn) branch(held bool) []Op {
	if held {
		return op.Then
	}
	return op.Else
}

// reply takes the answer of a transaction from the path that it took.
func (p *path) reply(op Txn) TxnReply {
	reply := TxnReply{Succeeded: p.held[0]}
	p.held = p.held[1:]
	for _, o := range op.branch(reply.Succeeded) {
		if within, ok := o.(Txn); ok {
			reply.Replies = append(reply.Replies, p.reply(within))
			continue
		}
		reply.Replies = append(reply.Replies, p.replies[0])
		p.replies = p.replies[1:]
	}
	return reply
}

// apply runs the operations in order, all or, if one cannot succeed, none. It fills in their replies.
func (s *store) apply(ops []Op, replies []Reply) Code {
	if s.awaitsCounts(ops) {
		return CodeConflict
	}
	for _, op := range ops {
		s.payForVersion(op, true)
	}
	if code := s.check(ops); code == CodeKeyNotFound && s.exhausted() { // it did not look
		return CodeTooManyRows
	} else if code != CodeOK {
		return code
	}
	if slices.ContainsFunc(ops, func(op Op) bool { _, reads := op.(Range); return !reads }) {
		if s.tryRanges(ops); s.left < 0 {
			return CodeTooManyRows
		}
		s.left = boundless // what follows passes the same rows, and must not end half way
		s.skipToFloor(ops)
	}
	for i, op := range ops {
		switch op := op.(type) {
		case Put:
			replies[i] = s.put(op)
		case DeleteRange:
			replies[i] = s.deleteRange(op)
		case Range:
			replies[i] = s.answerRange(op)
		}
	}
	if s.left < 0 {
		return CodeTooManyRows
	}
	return CodeOK
}

// tryRanges passes the rows that the branch is going to read, before anything is
// written: one row of a single key goes without saying.
func (s *store) tryRanges(ops []Op) {
	room, discarded, left := s.room, s.discarded, s.left
	for _, op := range ops {
		if op, reads := op.(Range); reads && !op.single() {
			s.ignoresVacancies = op.Revision > 0 // a delete before it may make them too new
			s.rangeKeys(op)
		}
	}
	s.room, s.discarded, s.ignoresVacancies = room, discarded, false
	s.spend(left - s.left) // the branch passes them again
}

func (s *store) holdAll(compares []Compare) bool {
	for _, c := range compares {
		if !s.holds(c) {
			return false
		}
	}
	return true
}

func (s *store) holds(c Compare) bool {
	if c.Target == TargetUnchanged {
		return s.keyUnchanged(c.Key, c.Number)
	}
	found, holds := false, true
	judge := func(r row) bool {
		found = true
		switch c.Target { // the row's key has the revision, so not every target reads the row
		case TargetValue:
			holds = c.Relation.of(bytes.Compare(s.value(r), c.Value))
		case TargetVersion:
			_, version, _, _ := meta(r.kind, r.record())
			holds = c.Relation.of(cmp.Compare(version, c.Number))
		case TargetCreate:
			create, _, _, _ := meta(r.kind, r.record())
			holds = c.Relation.of(cmp.Compare(create, c.Number))
		case TargetMod:
			holds = c.Relation.of(cmp.Compare(r.mod, c.Number))
		case TargetLease:
			holds = c.Relation.of(cmp.Compare(r.lease(), c.Number))
		}
		return holds
	}
	if !c.single() && c.Target != TargetMod {
		judge = s.loading(c.Target == TargetValue, judge)
	}
	s.visit(c.Interval, s.revision, judge)
	if !found {
		return c.Target != TargetValue && c.Relation.of(cmp.Compare(0, c.Number))
	}
	return holds
}

// of reports whether the relation admits the outcome of a three-way comparison.
func (r Relation) of(outcome int) bool {
	switch r {
	case Equal:
		return outcome == 0
	case Greater:
		return outcome > 0
	case Less:
		return outcome < 0
	default:
		return outcome != 0
	}
}
