package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// MaxResult bounds an encoded result of protocol version 1, in bytes: the pairs, and for each
// operation of a transaction a key to go on with and a few numbers.
const MaxResult = MaxPayload + MaxTxnOps*(MaxKey+64)

// KV is a key with its value and its history in numbers.
type KV struct {
	Key, Value []byte
	Create     int64 // revision of the put that made the key
	Mod        int64 // revision of the newest put
	Version    int64 // puts since it was made
	Lease      int64 // 0: none
}

const minKV = 4 + 4 + 4*8 // bytes of an encoded KV around key and value

// size is what a pair takes in a result.
func (kv *KV) size() int { return minKV + len(kv.Key) + len(kv.Value) }

// Result is the answer to an operation.
type Result struct {
	Code      Code
	Revision  int64 // of the store, after the operation
	Compacted int64 // with CodeCompacted: the lowest revision that can be read, else 0
	Reply     Reply // with CodeOK, CodeSplit or CodeNoRight, else nil
}

// Reply is what an operation that is done has to say: PutReply, RangeReply,
// DeleteReply, TxnReply, CompactReply, LeaseReply, LeasesReply, ChangesReply or
// AccessReply.
type Reply interface{ encode(w *wire.Writer) }

// PutReply answers Put.
type PutReply struct {
	Prev *KV // nil if there was none, or it was not asked for
}

// RangeReply answers Range. KVs are in the order asked for. Count is the number
// of keys in the interval, whatever filters, limit and cut leave out. More says
// that the limit, or the cut at MaxPayload bytes of all pairs of the result,
// left out pairs that pass the filters, and Next is the first of them in the
// order of the answer. In key order it is where to go on: with Key = Next if
// ascending, with End = Next and a zero byte if descending. An answer in
// another order that was cut (More, though KVs are fewer than the limit) has to
// be read in key order instead. Only within a Txn can a cut leave no pair.
// With NoCount, Count is meaningless, and a descending Part goes on at Rest as it would at Next.
type RangeReply struct {
	KVs   []KV
	More  bool
	Count int64
	Next  []byte // empty if not More
	Rest  []byte // of a Part: the first key that was not looked at; Count is of those before. Empty: all were
}

// DeleteReply answers DeleteRange. Prev, if asked for, is in key order.
type DeleteReply struct {
	Deleted int64
	Prev    []KV
}

// TxnReply answers Txn, with one reply for each operation of the branch that
// ran. If the transaction changed anything, replies before
// its first change stand at the revision before Result.Revision.
type TxnReply struct {
	Succeeded bool // Then ran
	Replies   []Reply
}

// Cut reports whether a range of op, which r answers, was ended by the bound on the size of
// answers and not by its own limit.
func (r TxnReply) Cut(op Txn) bool {
	branch := op.Then
	if !r.Succeeded {
		branch = op.Else
	}
	for i, o := range branch {
		switch o := o.(type) {
		case Range:
			if found := r.Replies[i].(RangeReply); found.More && (o.Limit <= 0 || int64(len(found.KVs)) < o.Limit) {
				return true
			}
		case Txn:
			if r.Replies[i].(TxnReply).Cut(o) {
				return true
			}
		}
	}
	return false
}

// Changed reports whether the Put, DeleteRange or Txn that r answers made a revision.
func Changed(r Reply) bool {
	switch r := r.(type) {
	case PutReply:
		return true
	case DeleteReply:
		return r.Deleted > 0
	case TxnReply:
		return slices.ContainsFunc(r.Replies, Changed)
	}
	return false
}

// CompactReply answers Compact and Replay.
type CompactReply struct{}

// Encode is the result's canonical encoding.
func (r Result) Encode() []byte {
	w := wire.Writer{B: make([]byte, 0, 48)} // most that has no pair fits
	w.U8(uint8(r.Code))
	w.I64(r.Revision)
	switch r.Code {
	case CodeOK:
		r.Reply.encode(&w)
	case CodeCompacted:
		w.I64(r.Compacted)
	case CodeSplit:
		pointer, _ := r.Reply.(ShardReply)
		w.Bytes(pointer.Header)
	case CodeNoRight:
		missing, _ := r.Reply.(MissingRight)
		missing.encode(&w)
	}
	return w.B
}

func (r PutReply) encode(w *wire.Writer) {
	w.U8(opPut)
	w.Bool(r.Prev != nil)
	if r.Prev != nil {
		r.Prev.encode(w)
	}
}

func (r RangeReply) encode(w *wire.Writer) {
	w.U8(opRange)
	encodeKVs(w, r.KVs)
	r.encodeTail(w)
}

// encodeTail writes what follows the pairs.
func (r RangeReply) encodeTail(w *wire.Writer) {
	w.I64(r.Count)
	w.Bool(r.More)
	if r.More {
		w.Bytes(r.Next)
	}
	w.Bytes(r.Rest)
}

func (r DeleteReply) encode(w *wire.Writer) {
	w.U8(opDeleteRange)
	w.I64(r.Deleted)
	encodeKVs(w, r.Prev)
}

func (r TxnReply) encode(w *wire.Writer) {
	w.U8(opTxn)
	w.Bool(r.Succeeded)
	w.U16(uint16(len(r.Replies)))
	for _, reply := range r.Replies {
		reply.encode(w)
	}
}

func (CompactReply) encode(w *wire.Writer) { w.U8(opCompact) }

// encodeKVs relies on MaxPayload: pairs of at least minKV+1 bytes are fewer
// than a two-byte count can say.
func encodeKVs(w *wire.Writer, kvs []KV) {
	w.U16(uint16(len(kvs)))
	size := 32 // for what follows them
	for i := range kvs {
		size += kvs[i].size()
	}
	w.B = slices.Grow(w.B, size)
	for i := range kvs {
		kvs[i].encode(w)
	}
}

func (kv *KV) encode(w *wire.Writer) {
	w.Bytes(kv.Key)
	w.Bytes(kv.Value)
	kv.encodeNumbers(w)
}

func (kv *KV) encodeNumbers(w *wire.Writer) {
	w.I64(kv.Create)
	w.I64(kv.Mod)
	w.I64(kv.Version)
	w.I64(kv.Lease)
}

// DecodeResult reads one result. Its byte slices alias b. The error is
// wire.ErrMalformed: a replica that answers so is faulty.
func DecodeResult(b []byte) (Result, error) {
	if len(b) > resultCeiling {
		return Result{}, wire.ErrMalformed
	}
	d := decoder{Reader: wire.NewReader(b)}
	res := Result{Code: Code(d.enum(codes - 1)), Revision: d.I64()}
	switch res.Code {
	case CodeOK:
		res.Reply = d.reply()
	case CodeCompacted:
		res.Compacted = d.I64()
	case CodeSplit:
		res.Reply = ShardReply{Header: d.Bytes(shard.MaxHeader)}
	case CodeNoRight:
		res.Reply = d.missingRight()
	}
	if err := d.Done(); err != nil {
		return Result{}, err
	}
	return res, nil
}

func (d *decoder) reply() Reply {
	switch code := d.U8(); code {
	case opTxn:
		d.ops, d.limits.TxnOps = TxnOpsCeiling, TxnOpsCeiling
		return d.txnReply()
	case opCompact:
		return CompactReply{}
	case opSweep:
		return SweepReply{Done: d.Bool()}
	case opGetShard:
		return ShardReply{Header: d.Bytes(shard.MaxHeader)}
	case opPrepare, opCancel, opPause, opTicketedPrepare, opQueue:
		return d.partReply(code)
	case opGetRetention:
		return d.retentionReply()
	case opTableLease:
		return d.tableLeaseReply()
	case opScan:
		return ScanReply{Ticket: d.I64()}
	case opGrant:
		return d.leaseReply()
	case opLeases:
		return d.leasesReply()
	case opLimits:
		return Limits{Protocol: int(d.U16()), TxnOps: int(d.U32()), OpBytes: int(d.U32())}
	case opGetHistory, opFinalHistory:
		return d.historyReply(code)
	case opChanges:
		return d.changesReply()
	case opVersions:
		return d.versionsReply()
	case opChangeLog:
		return d.changeLogReply()
	case opAccess:
		return d.accessReply()
	default:
		return d.simpleReply(code)
	}
}

func (d *decoder) txnReply() Reply {
	reply := TxnReply{Succeeded: d.Bool()}
	n := d.count(2, &d.ops)
	if n > 0 {
		reply.Replies = make([]Reply, n)
	}
	for i := range reply.Replies {
		if code := d.U8(); code == opTxn {
			reply.Replies[i] = d.txnReply()
		} else {
			reply.Replies[i] = d.simpleReply(code)
		}
		if d.Err() != nil {
			return reply
		}
	}
	return reply
}

func (d *decoder) simpleReply(code uint8) Reply {
	switch code {
	case opPut:
		var reply PutReply
		if d.Bool() {
			kv := d.kv()
			reply.Prev = &kv
		}
		return reply
	case opRange:
		reply := RangeReply{KVs: d.kvs(), Count: d.I64(), More: d.Bool()}
		if reply.More {
			reply.Next = d.key(MaxKey)
		}
		if rest := d.Bytes(maxBound); len(rest) > 0 {
			reply.Rest = rest
		}
		return reply
	case opDeleteRange:
		return DeleteReply{Deleted: d.I64(), Prev: d.kvs()}
	}
	d.Fail()
	return nil
}

func (d *decoder) kvs() []KV {
	n := d.Count(maxCount, minKV+1)
	if n == 0 {
		return nil
	}
	kvs := make([]KV, n)
	for i := range kvs {
		kvs[i] = d.kv()
	}
	return kvs
}

func (d *decoder) kv() KV {
	return KV{
		Key: d.key(MaxKey), Value: d.Bytes(maxEncodedOp),
		Create: d.I64(), Mod: d.I64(), Version: d.I64(), Lease: d.I64(),
	}
}
