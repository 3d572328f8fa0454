package kv

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Sizes of the smallest encodings, in bytes: they bound what a count may claim.
const (
	minOp      = 1 + 2 + 2 + 2
	minCompare = 4 + 4 + 1 + 1 + 4
	maxCount   = 1<<16 - 1
)

func encoded(op Op) []byte {
	var w wire.Writer
	op.encode(&w)
	return w.B
}

// Encode implements Op.
func (op Put) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Range) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op DeleteRange) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Txn) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Compact) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Grant) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Revoke) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op KeepAlive) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op TimeToLive) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Leases) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Changes) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Replay) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op Access) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op As) Encode() []byte { return encoded(op) }

// Flags of a Put.
const (
	flagPrev = 1 << iota
	flagIgnoreValue
	flagIgnoreLease
	flagLease // the lease follows, not 0
	flagsEnd
)

func (op Put) encode(w *wire.Writer) {
	w.U8(opPut)
	w.Bytes(op.Key)
	w.Bytes(op.Value)
	var flags uint8
	for i, set := range []bool{op.PrevKV, op.IgnoreValue, op.IgnoreLease, op.Lease != 0} {
		if set {
			flags |= 1 << i
		}
	}
	w.U8(flags)
	if op.Lease != 0 {
		w.I64(op.Lease)
	}
}

func (d *decoder) put() Put {
	op := Put{Key: d.key(MaxKey), Value: d.Bytes(maxEncodedOp)}
	flags := d.enum(flagsEnd - 1)
	op.PrevKV, op.IgnoreValue, op.IgnoreLease = flags&flagPrev != 0, flags&flagIgnoreValue != 0, flags&flagIgnoreLease != 0
	if flags&flagLease != 0 {
		if op.Lease = d.I64(); op.Lease == 0 {
			d.Fail()
		}
	}
	if op.IgnoreValue && len(op.Value) > 0 || op.IgnoreLease && op.Lease != 0 {
		d.Fail()
	}
	return op
}

func (op DeleteRange) encode(w *wire.Writer) {
	w.U8(opDeleteRange)
	op.Interval.encode(w)
	encodePrevAnd(w, op.PrevKV, op.Expired)
}

func (d *decoder) deleteRange() DeleteRange {
	op := DeleteRange{Interval: d.interval()}
	op.PrevKV, op.Expired = d.prevAnd(protocol.Writers)
	return op
}

// encodePrevAnd writes PrevKV and a later option in the byte that had only the first.
func encodePrevAnd(w *wire.Writer, prev, option bool) {
	var flags uint8
	if prev {
		flags |= 1
	}
	if option {
		flags |= 2
	}
	w.U8(flags)
}

// prevAnd is the inverse of encodePrevAnd, for an option that needs a feature.
func (d *decoder) prevAnd(f protocol.Feature) (prev, option bool) {
	flags := d.enum(3)
	if flags&2 != 0 {
		d.require(f)
	}
	return flags&1 != 0, flags&2 != 0
}

func (op Range) encode(w *wire.Writer) {
	w.U8(opRange)
	op.Interval.encode(w)
	w.I64(op.Revision)
	w.I64(op.Limit)
	w.U8(uint8(op.SortBy))
	w.Bool(op.Descending)
	w.Bool(op.KeysOnly)
	if op.Before == 0 {
		w.U8(op.counting())
	} else {
		w.U8(op.counting() + withBefore)
		w.I64(op.Before)
	}
	w.Bool(op.Part)
	w.I64(op.MinMod)
	w.I64(op.MaxMod)
	w.I64(op.MinCreate)
	w.I64(op.MaxCreate)
}

// What a Range returns.
const (
	pairsAndCount = iota
	onlyCount
	onlyPairs

	withBefore // is added if Range.Before follows
)

func (op Range) counting() uint8 {
	switch {
	case op.CountOnly:
		return onlyCount
	case op.NoCount:
		return onlyPairs
	}
	return pairsAndCount
}

func (d *decoder) rangeOp() Range {
	op := Range{Interval: d.interval(), Revision: d.I64(), Limit: d.I64(), SortBy: Target(d.enum(uint8(TargetValue))), Descending: d.Bool(), KeysOnly: d.Bool()}
	counting := d.enum(withBefore + onlyPairs)
	if counting >= withBefore {
		d.require(protocol.KeyspaceTimes)
		op.Before = d.I64()
		if op.Before <= 0 || op.Revision <= 0 {
			d.Fail()
		}
	}
	switch counting % withBefore {
	case onlyCount:
		op.CountOnly = true
	case onlyPairs:
		op.NoCount = true
		d.require(protocol.CheapPages)
	}
	op.Part = d.Bool()
	op.MinMod, op.MaxMod, op.MinCreate, op.MaxCreate = d.I64(), d.I64(), d.I64(), d.I64()
	return op
}

func (op Txn) encode(w *wire.Writer) {
	w.U8(opTxn)
	w.U16(uint16(len(op.Compares)))
	for _, c := range op.Compares {
		c.Interval.encode(w)
		w.U8(uint8(c.Target))
		w.U8(uint8(c.Relation))
		if c.Target == TargetValue {
			w.Bytes(c.Value)
		} else {
			w.I64(c.Number)
		}
	}
	for _, branch := range [][]Op{op.Then, op.Else} {
		w.U16(uint16(len(branch)))
		for _, o := range branch {
			o.encode(w)
		}
	}
}

func (op Compact) encode(w *wire.Writer) {
	w.U8(opCompact)
	w.I64(op.Revision)
}

func (i Interval) encode(w *wire.Writer) {
	w.Bytes(i.Key)
	w.Bytes(i.End)
}

// DecodeOp reads one operation. Its byte slices alias b. The error is a Code:
// that of the first violation found. It applies the size limits of protocol version 1.
func DecodeOp(b []byte) (Op, error) {
	return LimitsAt(1, machine.Limits{}).DecodeOp(b)
}

func (d *decoder) decode(b []byte) (Op, error) {
	if len(b) > d.limits.ReplayBytes() {
		return nil, CodeTooLarge
	}
	d.Reader, d.branchOps = wire.NewReader(b), d.limits.branchOps()
	op := d.op()
	switch {
	case d.code != CodeOK:
	case d.Done() != nil:
		d.code = CodeMalformed
	case !d.limits.allowsSize(op, len(b)):
		d.code = CodeTooLarge
	}
	if d.code != CodeOK {
		return nil, d.code
	}
	return op, nil
}

// replayRoom is left to a Replay, which says more of a change than who made it.
const replayRoom = 8 << 10

func isReplay(op Op) bool {
	_, ok := bare(op).(Replay)
	return ok
}

// decoder is a Reader that remembers the first broken rule.
type decoder struct {
	wire.Reader
	code Code

	limits        Limits
	branchOps     int              // of the keyspace's limits also in a shard, so that a transaction there has no more entries in all
	feature       protocol.Feature // the latest that the operation needs
	callProtocol  int              // of the call whose operation it reads; 0 outside the machine
	ignoreClashes bool
	depth         int // of the Txn being read
	entries       int // of all its lists so far

	// What the transaction may still have, with those of each Txn within.
	compares, ops int
}

// refuse notes that a rule is broken, unless the bytes were bad before that.
func (d *decoder) refuse(c Code) {
	if d.code == CodeOK && d.Err() == nil {
		d.code = c
	}
	d.Fail()
}

func (d *decoder) op() Op {
	code := d.U8()
	if code == opInShard {
		return d.inShard()
	}
	return d.forUser(code)
}

// forUser reads an operation that may be an As.
func (d *decoder) forUser(code uint8) Op {
	if code == opAs || code == opAsOf {
		return d.as(code == opAsOf)
	}
	return d.opOf(code)
}

func (d *decoder) opOf(code uint8) Op {
	d.requireFeature(code)
	switch code {
	case opTxn:
		return d.txn()
	case opCompact:
		return Compact{Revision: d.I64()}
	case opSweep:
		return Sweep{Defragment: d.Bool()}
	case opDrop:
		return d.drop()
	case opInitShard, opGetShard:
		return d.shardOp(code)
	case opPrepare, opCancel, opBarrier, opPause, opTicketedPrepare, opQueue:
		return d.partOp(code)
	case opSetRetention, opGetRetention:
		return d.retentionOp(code)
	case opInTurn:
		return d.inTurn()
	case opTableLease:
		return d.tableLease()
	case opReadPart:
		return d.readPart()
	case opScan:
		return d.scan()
	case opGrant:
		return Grant{ID: d.I64(), TTL: d.I64()}
	case opRevoke:
		return Revoke{ID: d.I64()}
	case opKeepAlive:
		return KeepAlive{ID: d.I64()}
	case opTimeToLive:
		return TimeToLive{ID: d.I64(), Keys: d.Bool()}
	case opLeases:
		return Leases{After: d.I64()}
	case opChanges:
		return d.changes()
	case opKeyChanges:
		return KeyChanges{d.changes(), d.interval()}
	case opChangeLog, opWritersLog:
		return d.changeLog(code)
	case opVersions:
		return d.versions()
	case opLeaseKeys:
		return LeaseKeys{ID: d.I64(), From: d.Bytes(MaxKey)}
	case opGetHistory, opFinalHistory:
		return d.getHistory(code)
	case opLimits:
		return GetLimits{}
	case opReplay:
		return d.replay()
	case opSkip:
		return Skip{Revision: d.I64()}
	case opShareLogin:
		return d.shareLogin()
	case opTokenLogin:
		return d.tokenLogin()
	case opLoginChallenge:
		return LoginChallenge{}
	case opSingleUseLogin, opBoundLogin:
		return d.singleUseLogin(code == opBoundLogin)
	case opAccess:
		return d.access()
	default:
		return d.simple(code)
	}
}

// simple reads what may stand alone and in a transaction's branch.
func (d *decoder) simple(code uint8) Op {
	switch code {
	case opPut:
		return d.put()
	case opDeleteRange:
		return d.deleteRange()
	case opRange:
		return d.rangeOp()
	}
	d.Fail()
	return nil
}

// txn reads a transaction that stands alone.
func (d *decoder) txn() Op {
	d.compares = d.branchOps
	return d.txnOf(func() []Op {
		d.ops = d.branchOps
		branch := d.branch()
		if !d.ignoreClashes && clashes(branch) {
			d.refuse(CodeDuplicateKey)
		}
		return branch
	})
}

func (d *decoder) txnOf(branch func() []Op) Txn {
	var op Txn
	if d.depth++; d.depth > maxDepth {
		d.refuse(CodeTooManyOps)
	}
	if n := d.count(minCompare, &d.compares); n > 0 {
		op.Compares = make([]Compare, n)
	}
	for i := range op.Compares {
		op.Compares[i] = d.compare()
	}
	op.Then = branch()
	op.Else = branch()
	d.depth--
	return op
}

func (d *decoder) compare() Compare {
	c := Compare{Interval: d.interval(), Target: Target(d.enum(uint8(TargetUnchanged))), Relation: Relation(d.enum(uint8(NotEqual)))}
	switch c.Target {
	case TargetKey:
		d.Fail()
	case TargetValue:
		c.Value = d.Bytes(maxEncodedOp)
	case TargetUnchanged:
		if d.require(protocol.Timestamps); !c.single() || c.Relation != Equal {
			d.Fail()
		}
		c.Number = d.I64()
	default:
		c.Number = d.I64()
	}
	return c
}

func (d *decoder) branch() []Op {
	n := d.count(minOp, &d.ops)
	if n == 0 {
		return nil
	}
	ops := make([]Op, n)
	for i := range ops {
		if code := d.U8(); code == opTxn {
			ops[i] = d.txnOf(d.branch)
		} else {
			ops[i] = d.simple(code)
		}
		if d.Err() != nil {
			return nil
		}
	}
	return ops
}

// count reads the length of a transaction's list, and takes it from what is left.
func (d *decoder) count(minSize int, left *int) int {
	n := d.Count(maxCount, minSize)
	if *left -= n; *left < 0 || n > d.limits.TxnOps {
		d.refuse(CodeTooManyOps)
		return 0
	}
	d.entries += n
	return n
}

func (d *decoder) key(max int) []byte {
	key := d.Bytes(maxEncodedOp)
	switch {
	case len(key) == 0:
		d.refuse(CodeEmptyKey)
	case len(key) > max:
		d.refuse(CodeKeyTooLarge)
	}
	return key
}

func (d *decoder) interval() Interval {
	i := Interval{Key: d.key(maxBound), End: d.Bytes(maxEncodedOp)}
	if len(i.End) > maxBound {
		d.refuse(CodeKeyTooLarge)
	}
	return i
}

// enum reads one byte of at most max.
func (d *decoder) enum(max uint8) uint8 {
	v := d.U8()
	if v > max {
		d.Fail()
	}
	return v
}
