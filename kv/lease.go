package kv

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of a lease's time to live, in seconds, as etcd's.
const (
	MinTTL = 2 // shorter ones are raised to it
	MaxTTL = 9_000_000_000
)

// Grant makes a lease: keys that are put with it go when it ends, all in one
// revision. Time is that which the replicas agree on.
type Grant struct {
	ID  int64 // chosen by the client, not 0
	TTL int64 // seconds without a KeepAlive until it ends
}

// Revoke ends a lease.
type Revoke struct{ ID int64 }

// KeepAlive lets a lease live for its whole time from now on.
type KeepAlive struct{ ID int64 }

// TimeToLive asks how long a lease has to live, and for its keys.
type TimeToLive struct {
	ID   int64
	Keys bool
}

// Leases lists those with an identity above After, in ascending order.
type Leases struct{ After int64 }

// LeaseReply answers Grant, Revoke, KeepAlive and TimeToLive.
type LeaseReply struct {
	TTL  int64    // as granted, seconds
	Left int64    // milliseconds to live
	Keys [][]byte // if asked for, ascending
}

// LeasesReply answers Leases.
type LeasesReply struct {
	IDs  []int64 // at most maxLeases
	More bool    // go on after the last
}

const (
	maxHeld     = 60_000  // weight of a lease's keys beyond which it takes no more, in protocol version 1
	maxLeases   = 1 << 12 // in one answer
	leaseSweep  = 2       // leases that nobody needs any more, for each that is made
	expireSweep = 64      // leases that end in one slot
	expireKeys  = 1 << 12 // keys that went with leases, after which no other ends in it
)

// Rows of leases. Integers of identities and times are big-endian.
//
//	lease  4 id 8              → ttl 8, end 8, weight 4, then 1 if it was extended (outage.go)
//	due    5 held 1 end 8 id 8 → nothing; held is 1 if the lease has keys
//	held   6 id 8 key          → nothing
//
// The weight is that of the lease's keys, as a DeleteRange counts them.
func leaseKey(id int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{tagLease}, uint64(id))
}

func dueKey(held bool, end, id int64) []byte {
	b := []byte{tagDue, 0}
	if held {
		b[1] = 1
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(end)), uint64(id))
}

func heldKey(id int64, key []byte) []byte {
	b := append(make([]byte, 0, 1+8+len(key)), tagHeld)
	return append(binary.BigEndian.AppendUint64(b, uint64(id)), key...)
}

// lease is a lease's row.
type lease struct {
	id, ttl, end int64 // end: agreed time, milliseconds
	weight       uint32
	extended     bool // after an outage, since the last keep-alive
}

func readLease(rows machine.Rows, id int64) (lease, bool) {
	value, ok := rows.Get(leaseKey(id))
	if !ok {
		return lease{}, false
	}
	return decodeLease(id, value), true
}

func decodeLease(id int64, value []byte) lease {
	r := wire.NewReader(value)
	l := lease{id: id, ttl: r.I64(), end: r.I64(), weight: r.U32()}
	l.extended = r.Left() > 0 && r.Bool()
	if r.Done() != nil {
		panic("kv: a lease's row is damaged")
	}
	return l
}

// lease finds one that has not ended.
func (s *store) lease(id int64) (lease, bool) {
	l, ok := readLease(s.rows, id)
	return l, ok && s.leaseChecks().alive(l, s.now)
}

// write replaces the rows of the lease as it was, if it was.
func (l lease) write(rows machine.Rows, old *lease) {
	var w wire.Writer
	w.I64(l.ttl)
	w.I64(l.end)
	w.U32(l.weight)
	if l.extended {
		w.Bool(true)
	}
	rows.Set(leaseKey(l.id), w.B)
	if old == nil || old.end != l.end || (old.weight > 0) != (l.weight > 0) {
		if old != nil {
			rows.Delete(dueKey(old.weight > 0, old.end, l.id))
		}
		rows.Set(dueKey(l.weight > 0, l.end, l.id), nil)
	}
}

func (l lease) remove(rows machine.Rows) {
	rows.Delete(leaseKey(l.id))
	rows.Delete(dueKey(l.weight > 0, l.end, l.id))
}

// reply says how long the lease has to live at a time.
func (l lease) reply(now int64) LeaseReply { return LeaseReply{TTL: l.ttl, Left: l.end - now} }

// weigh is what a key counts for among those that one operation deletes.
func weigh(key int) uint32 { return uint32(1 + key/longKey) }

// move takes a key from one lease to another; either may be 0.
func (s *store) move(key []byte, from, to int64) {
	if from == to {
		return
	}
	if l, ok := readLease(s.rows, from); ok && from != 0 {
		old := l
		l.weight -= weigh(len(key))
		l.write(s.rows, &old)
		s.rows.Delete(heldKey(from, key))
	}
	if l, ok := readLease(s.rows, to); ok && to != 0 {
		s.reaches().addKey(l, key)
		old := l
		l.weight += weigh(len(key))
		l.write(s.rows, &old)
		s.rows.Set(heldKey(to, key), nil)
	}
}

// grant makes a lease, and removes some that ended without keys.
func (s *store) grant(op Grant) (Reply, Code) {
	switch _, exists := s.lease(op.ID); {
	case op.ID == 0:
		return nil, CodeLeaseNotFound
	case op.TTL > MaxTTL:
		return nil, CodeTTLTooLarge
	case exists:
		return nil, CodeLeaseExists
	}
	s.checkLeases()
	s.endDue(false, leaseSweep)
	if l, ok := readLease(s.rows, op.ID); ok { // ended and still there
		s.expire(l)
	}
	ttl := max(op.TTL, MinTTL)
	l := lease{id: op.ID, ttl: ttl, end: s.now + 1000*ttl}
	l.write(s.rows, nil)
	s.reaches().addLease(l.id)
	return l.reply(s.now), CodeOK
}

func (s *store) revoke(op Revoke) (Reply, Code) {
	l, ok := s.lease(op.ID)
	if !ok {
		return nil, CodeLeaseNotFound
	}
	s.checkLeases()
	s.end(l, CauseLeaseRevoked)
	return LeaseReply{TTL: l.ttl}, CodeOK
}

// Renews reports whether an operation is a KeepAlive. Replicas let those of several clients share a slot.
func (Machine) Renews(b []byte) bool {
	// They ask several times for each request. Whatever wraps a KeepAlive precedes it, so most operations need no decoding.
	const size = 1 + 8
	if len(b) < size || b[len(b)-size] != opKeepAlive {
		return false
	}
	return anyOf(b, func(op Op) bool { _, ok := op.(KeepAlive); return ok })
}

func (s *store) keepAlive(op KeepAlive) (Reply, Code) {
	l, ok := s.lease(op.ID)
	if !ok {
		return nil, CodeLeaseNotFound
	}
	s.checkLeases()
	old := l
	l.end, l.extended = s.now+1000*l.ttl, false
	l.write(s.rows, &old)
	return l.reply(s.now), CodeOK
}

func (s *store) timeToLive(op TimeToLive) (Reply, Code) {
	l, ok := s.lease(op.ID)
	if !ok {
		return nil, CodeLeaseNotFound
	}
	checks := s.leaseChecks()
	l.end = max(checks.grace.expiry(checks.deadline(l)), s.now)
	reply := l.reply(s.now)
	if op.Keys && !protocol.Has(s.protocol, protocol.PagedReads) {
		reply.Keys = s.held(l.id)
	} else if op.Keys {
		page := s.leaseKeys(LeaseKeys{ID: l.id}, maxCount)
		if page.Rest != nil {
			return nil, CodeAnswerTooLarge
		}
		for _, pair := range page.KVs {
			reply.Keys = append(reply.Keys, pair.Key)
		}
	}
	for _, key := range reply.Keys {
		if s.room -= 4 + len(key); s.room < 0 {
			return nil, CodeAnswerTooLarge
		}
	}
	return reply, CodeOK
}

// held are the keys of a lease.
func (s *store) held(id int64) (keys [][]byte) {
	s.eachHeld(id, nil, func(key []byte) bool {
		keys = append(keys, slices.Clone(key))
		return true
	})
	return keys
}

func (s *store) leases(op Leases) (Reply, Code) {
	var reply LeasesReply
	checks := s.leaseChecks()
	s.rows.Scan(leaseKey(op.After+1), []byte{tagLease + 1}, func(row, value []byte) bool {
		id := int64(binary.BigEndian.Uint64(row[1:]))
		if !checks.alive(decodeLease(id, value), s.now) { // it had no keys, and goes when others are made
			return true
		}
		if reply.More = len(reply.IDs) == maxLeases; !reply.More {
			reply.IDs = append(reply.IDs, id)
		}
		return !reply.More
	})
	if s.rights == nil {
		return reply, CodeOK
	}
	s.left = s.allowance(maxTxnRows)
	denied := slices.ContainsFunc(reply.IDs, func(id int64) bool { return !s.allowsLease(id, s.rights.read) })
	switch {
	case s.left < 0:
		return nil, CodeTooManyRows
	case denied:
		return nil, CodeDenied
	}
	return reply, CodeOK
}

// end removes a lease with its keys.
func (s *store) end(l lease, why Cause) {
	defer s.causing(why)()
	s.deleteLeased(l).remove(s.rows)
	s.reaches().remove(l.id)
}

// expire is end for a lease whose time has passed. No operation shows that, so it tells the audit log.
func (s *store) expire(l lease) {
	s.end(l, CauseLeaseExpired)
	if rows, ok := s.rows.(interface{ LeaseExpired(id int64) }); ok {
		rows.LeaseExpired(l.id)
	}
}

// dueLeases returns the first n leases, or all if n is 0, that end by some time, either with keys or without.
func (s *store) dueLeases(held bool, by int64, n int) (due []int64) {
	s.rows.Scan(dueKey(held, 0, 0), dueKey(held, by+1, 0), func(row, _ []byte) bool {
		due = append(due, int64(binary.BigEndian.Uint64(row[10:])))
		return len(due) != n
	})
	return due
}

// endDue ends at most n leases that have come to their end, the longest ended
// first, either those with keys or those without.
func (s *store) endDue(held bool, n int) (ended int) {
	due := s.dueLeases(held, s.expiryHorizon(), n)
	for _, id := range due {
		if l, ok := readLease(s.rows, id); ok && !s.extend(l) && !s.postponeExpiry(l) {
			s.expire(l)
		}
	}
	return len(due)
}

var _ machine.Leased = Machine{}

// UsesLeaseClock implements machine.Leased.
func (Machine) UsesLeaseClock() {}

// Due implements machine.Timed: it is the end of the lease that ends next, of those
// that have keys. From protocol 2 all leases count, and so do checks for outages.
func (Machine) Due(rows machine.Rows) (time int64) {
	h := timedHead(rows)
	if h.shard == splitShard {
		return orLoginDue(rows, h, purgeDue(rows))
	}
	if hasPendingDeletes(rows, machine.ProtocolOf(rows)) {
		return 1 // at once
	}
	time = orSweepDue(rows, readLeaseChecks(rows, machine.ProtocolOf(rows)).due(rows))
	time = orCountDue(rows, orLoginDue(rows, h, time))
	if h.shard == servingShard {
		return orCompactionDue(rows, h, time)
	}
	return time
}

// Expire implements machine.Timed: it ends leases whose time has come, each in a
// revision of its own.
func (Machine) Expire(rows machine.Rows, time int64) {
	h := timedHead(rows)
	expireLogins(rows, h, time)
	switch h.shard {
	case splitShard:
		continuePurge(rows)
		return
	case servingShard:
		compactHistory(rows, h, time)
	}
	continueSweep(rows, time)
	keys := 0
	continueDelete(rows)
	continueCounts(rows, time)
	for range expireSweep {
		before := readHead(rows)
		s := newStore(rows, before, machine.Call{Time: time, Protocol: machine.ProtocolOf(rows)})
		s.checkLeases()
		if s.endDue(true, 1) == 0 && (!protocol.Has(s.protocol, protocol.LeaseOutages) || s.endDue(false, 1) == 0) {
			return
		}
		keys += int(s.changes)
		s.commit(before)
		if keys >= expireKeys {
			return
		}
	}
}

func (op Grant) encode(w *wire.Writer) {
	w.U8(opGrant)
	w.I64(op.ID)
	w.I64(op.TTL)
}

func (op Revoke) encode(w *wire.Writer) {
	w.U8(opRevoke)
	w.I64(op.ID)
}

func (op KeepAlive) encode(w *wire.Writer) {
	w.U8(opKeepAlive)
	w.I64(op.ID)
}

func (op TimeToLive) encode(w *wire.Writer) {
	w.U8(opTimeToLive)
	w.I64(op.ID)
	w.Bool(op.Keys)
}

func (op Leases) encode(w *wire.Writer) {
	w.U8(opLeases)
	w.I64(op.After)
}

func (r LeaseReply) encode(w *wire.Writer) {
	w.U8(opGrant)
	w.I64(r.TTL)
	w.I64(r.Left)
	w.U16(uint16(len(r.Keys)))
	for _, key := range r.Keys {
		w.Bytes(key)
	}
}

func (r LeasesReply) encode(w *wire.Writer) {
	w.U8(opLeases)
	w.U16(uint16(len(r.IDs)))
	for _, id := range r.IDs {
		w.I64(id)
	}
	w.Bool(r.More)
}

func (d *decoder) leaseReply() Reply {
	reply := LeaseReply{TTL: d.I64(), Left: d.I64()}
	for range d.Count(maxCount, 4+1) {
		reply.Keys = append(reply.Keys, d.key(MaxKey))
	}
	return reply
}

func (d *decoder) leasesReply() Reply {
	var reply LeasesReply
	for range d.Count(maxLeases, 8) {
		reply.IDs = append(reply.IDs, d.I64())
	}
	reply.More = d.Bool()
	return reply
}
