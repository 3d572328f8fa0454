package kv

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

var refusalCodes = [...]Code{
	twophase.NotInManifest: CodeNotInManifest,
	twophase.Repeated:      CodeRepeatedPart,
	twophase.OutsideWindow: CodeDeadline,
	twophase.TooMany:       CodeTooManyLocks,
	twophase.Conflict:      CodeConflict,
	twophase.Late:          CodeConflict,
	twophase.Unanswered:    CodeConflict,
	twophase.Forbidden:     CodeConflict, // the policy may lag; otherwise the client reports the forbidden keyspace's own refusal
}

// decodeManifest reads a manifest that the group's protocol version allows.
func (s *store) decodeManifest(raw []byte) (*twophase.Manifest, bool) {
	m, ok := twophase.DecodeManifest(raw)
	return m, ok && (len(m.Parts) <= twophase.NarrowParts || protocol.Has(s.protocol, protocol.WideTransactions))
}

// prepare finds whatever could make either branch fail, and then has the part's keys locked.
// They cannot change until the decision, so the replies hold and the commit cannot fail [I20].
func (s *store) prepare(op Prepare) (Reply, Code) {
	m, ok := s.decodeManifest(op.Manifest)
	ledger := twophase.Of(s.rows, true)
	if !ok || ledger == nil {
		return nil, CodeMalformed
	}
	s.author.MultiKey = true // the manifest does not say whether the other parts write
	part := twophase.Part{Keys: s.wantedKeys(op.Part), Else: encodeWrites(op.Part.Else, s.writer(), s.grants), Caller: twophase.Caller{Owner: s.owner(), Ticket: op.Ticket}}
	switch refusal := ledger.Refuses(m, s.client, sha256.Sum256(op.Part.Encode()), part.Keys); {
	case op.Ticket != 0 && (refusal == twophase.Late || refusal == twophase.Unanswered):
		return RefusalReply{Late: refusal == twophase.Late, Silent: ledger.SilentIn(m)}, CodeOK
	case op.Ticket == 0 && refusal == twophase.Conflict:
		ledger.ExpectRetry(part.Keys)
		return nil, CodeConflict
	case refusal != twophase.Accepted:
		return nil, refusalCodes[refusal]
	case ledger.OutOfTurn(part.Caller, part.Keys):
		return nil, CodeConflict
	}
	if s.left = s.txnRows(op.Part) - s.lockRows(part.Keys); s.left < 0 {
		return nil, CodeTooManyRows
	}
	var code Code
	if part.Leases, code = s.leasesToPin(ledger, part.Keys); code != CodeOK {
		return nil, code
	}
	reply, code := s.previewPart(op.Part)
	if code != CodeOK {
		return nil, code
	}
	if reply.Holds {
		part.Then = encodeWrites(op.Part.Then, s.writer(), s.grants)
	} else if op.MustHold {
		return RefusalReply{Stale: true}, CodeOK
	}
	part.Second = s.voteSecond()
	ledger.Prepare(m, part, reply.Holds)
	return reply, CodeOK
}

// previewPart judges the compares of a flat transaction, and previews each branch that may run.
func (s *store) previewPart(op Txn) (reply PrepareReply, code Code) {
	if reply.Holds = s.holdAll(op.Compares); reply.Holds {
		reply.Then, code = s.preview(op.Then)
	}
	if code == CodeOK {
		reply.Else, code = s.preview(op.Else)
	}
	if s.left < 0 {
		code = CodeTooManyRows
	}
	return reply, code
}

// lockedKeys returns each key of a flat transaction once, ascending.
func lockedKeys(op Txn) (keys []twophase.Key) {
	for _, c := range appendClaims(nil, op) {
		keys = append(keys, twophase.Key{Name: c.Lo, Write: c.Write})
	}
	slices.SortFunc(keys, func(a, b twophase.Key) int {
		if order := bytes.Compare(a.Name, b.Name); order != 0 || a.Write == b.Write {
			return order
		} else if a.Write {
			return -1
		}
		return 1
	})
	return slices.CompactFunc(keys, func(a, b twophase.Key) bool { return bytes.Equal(a.Name, b.Name) })
}

// A part stores each key up to four times until it is decided, even if it only reads or deletes.
// At the quota and on a full disk, its keys may therefore have only so many bytes.
const (
	smallPartBytes = 16 << 10
	lockOverhead   = 32 // bytes that count for each key beside its length
)

// locksMuch reports whether a part's keys exceed smallPartBytes.
func locksMuch(op Txn) bool {
	size := 0
	for _, k := range lockedKeys(op) {
		size += lockOverhead + len(k.Name)
	}
	return size > smallPartBytes
}

// encodeWrites returns the writer, the puts and the deletes of a branch for CommitPart, or nil if it has no writes.
// The grants may change before the commit, which has no replies, so PrevKV marks the puts for which the client has only create.
// The mark must add no bytes, because the writes are stored and decoded under the limits of an operation.
func encodeWrites(branch []Op, by Writer, grants machine.Grants) []byte {
	var writes Txn
	for _, op := range branch {
		switch op := op.(type) {
		case Put:
			op.PrevKV = onlyCreates(grants, op.Key)
			writes.Then = append(writes.Then, op)
		case DeleteRange:
			op.PrevKV = false
			writes.Then = append(writes.Then, op)
		}
	}
	if writes.Then == nil {
		return nil
	}
	by.Second = 0 // the commit dates them
	w := wire.Writer{B: by.appendTo(nil)}
	writes.encode(&w)
	return w.B
}

// takeCreateMarks removes the marks of encodeWrites, and returns the keys that had one.
func takeCreateMarks(writes []Op) map[string]bool {
	keys := map[string]bool{}
	for i, op := range writes {
		if put, ok := op.(Put); ok && put.PrevKV {
			put.PrevKV = false
			keys[string(put.Key)], writes[i] = true, put
		}
	}
	return keys
}

// preview returns the replies that a flat branch would give, and writes nothing.
func (s *store) preview(branch []Op) (replies []Reply, _ Code) {
	for _, op := range branch {
		s.payForVersion(op, false)
	}
	if code := s.check(branch); code != CodeOK {
		return nil, code
	}
	written := map[string]Op{} // the first write of each key; any later one is another delete
	for _, op := range branch {
		switch op := op.(type) {
		case Put:
			var reply PutReply
			if op.PrevKV {
				reply.Prev = s.storedPair(op.Key, false)
			}
			replies, written[string(op.Key)] = append(replies, reply), op
		case DeleteRange:
			var reply DeleteReply
			if written[string(op.Key)] == nil {
				reply = s.previewDelete(op)
			}
			replies, written[string(op.Key)] = append(replies, reply), op
		case Range:
			reply := s.previewRange(op, written[string(op.Key)])
			if reply.More || s.room < 0 {
				return nil, CodeAnswerTooLarge
			}
			replies = append(replies, reply)
		}
	}
	return replies, CodeOK
}

// storedPair returns a copy of a key's present pair, or nil.
func (s *store) storedPair(key []byte, keyOnly bool) *KV {
	r, ok := s.newest(key)
	if !ok {
		return nil
	}
	pair := s.pair(r, keyOnly)
	return &pair
}

func (s *store) previewDelete(op DeleteRange) (reply DeleteReply) {
	if pair := s.storedPair(op.Key, !op.PrevKV); pair != nil && op.PrevKV {
		reply = DeleteReply{Deleted: 1, Prev: []KV{*pair}}
	} else if pair != nil {
		reply.Deleted = 1
	}
	return reply
}

// previewRange answers a range of one key after an earlier write to it, which may be nil.
func (s *store) previewRange(op Range, earlier Op) RangeReply {
	put, isPut := earlier.(Put)
	switch {
	case earlier == nil:
		return s.rangeKeys(op)
	case !isPut:
		return RangeReply{}
	case op.CountOnly:
		return RangeReply{Count: 1}
	}
	pair := KV{Key: put.Key, Value: put.Value, Version: 1}
	if old := s.storedPair(put.Key, !put.IgnoreValue); old != nil {
		pair.Create, pair.Version = old.Create, old.Version+1
		if put.IgnoreValue {
			pair.Value = old.Value
		}
		if put.IgnoreLease {
			pair.Lease = old.Lease
		}
	}
	reply := op.Arrange([]KV{pair})
	s.room -= reply.KVs[0].size()
	return reply
}

var _ twophase.Machine = Machine{}

// CommitPart applies the writes that a Prepare has checked and stored, as one revision. Only
// replicas call it, once the transaction has committed. No grant, access rule or limit applies any more.
// They also call it to resume the expiry of a lease that has waited for the decision.
// second is the time of the decision, or 0 if it has none.
func (Machine) CommitPart(rows machine.Rows, call machine.Call, second int64) {
	before := readHead(rows)
	call.Grants, call.Permanent = machine.Grants{}, false
	s := newStore(rows, before, call)
	s.author = cmp.Or(writerOf(call.Op), Writer{Cause: CauseClient}) // a part from before protocol version 9 names nobody
	d := lenientDecoder()
	op, _ := d.decode(afterWriter(call.Op))
	if expired, ok := op.(Revoke); ok {
		s.resumeExpiry(expired.ID)
		return
	}
	s.takeDecision(second)
	if len(call.Op) == 0 { // the part has only read
		return
	}
	writes, ok := op.(Txn)
	s.partCreates = takeCreateMarks(writes.Then)
	if s.expectKeys(len(writes.Then)); !ok || s.apply(writes.Then, make([]Reply, len(writes.Then))) != CodeOK {
		panic("kv: a prepared part cannot be applied")
	}
	s.commit(before)
}

// LeavesOutcome reports whether an operation is a Prepare or a Cancel, of which replicas keep
// the outcome for about a minute.
func (Machine) LeavesOutcome(b []byte) bool {
	return anyOf(b, func(op Op) bool {
		switch op.(type) {
		case Prepare, Cancel:
			return true
		}
		return false
	})
}

func (s *store) cancel(op Cancel) (Reply, Code) {
	m, ok := s.decodeManifest(op.Manifest)
	ledger := twophase.Of(s.rows, true)
	if !ok || ledger == nil {
		return nil, CodeMalformed
	}
	outcome, allowed := ledger.Cancel(m, s.client)
	if !allowed {
		return nil, CodeNotInManifest
	}
	then := outcome == twophase.CommittedThen
	return CancelReply{Aborted: outcome == twophase.Aborted, Committed: then || outcome == twophase.CommittedElse, Succeeded: then, Time: ledger.Time}, CodeOK
}
