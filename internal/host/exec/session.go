package exec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// SessionLimits is host.SessionLimits, which documents the fields.
type SessionLimits struct {
	Expiry  int64
	Window  uint64
	Records int
	Cached  uint64
	Bytes   uint64
}

// Rows of a keyspace's session part:
//
//	1 | client 32 | session 16             used, acked, top, cached, and seen unless it is 0
//	2 | client 32 | session 16 | number 8  seq, status, request digest, result
//	3 | client 32                          floor, number of its sessions, gaps of the floor, and its use of the budget
//	4                                      in the cluster keyspace: the sweep
//	5 | client 32                          likewise: its newKeyspaces
//	6 | seat 1                             likewise: its fenceStatements
//	7 | client 32                          likewise: its twophase.Allowance, unless that is full
//	8                                      likewise: the duePass, if one is unfinished
//
// Departure (docs/internals/protocol/sessions.md): a client that opens more sessions
// than are recorded, as a command line does, is not refused. A quarter of the
// records goes, those unused for longest, and the floor rises to the time at which
// the last of these sessions was opened; a session opened at or before the floor
// and without a record is over. So nothing can execute twice, and the records stay
// bounded. From protocol 6 on, sessionbudget.go chooses the records that go.
const (
	rowSession = 1
	rowResult  = 2
	rowClient  = 3

	rowSweep           = 4
	rowNewKeyspaces    = 5
	rowFenceStatements = 6
	rowAllowance       = 7
	rowDuePass         = 8

	sweepEvery  = 16      // sessions of a client, so that few requests look at all of them
	sweepBytes  = 8 << 20 // of results that go with old sessions when one begins, or one session's
	futureBound = 1000    // milliseconds by which a client's clock may be fast
)

// session is one session's record.
type session struct {
	used   int64  // agreed time of its last request
	acked  uint64 // numbers up to this are over
	top    uint64 // highest executed number
	cached uint64 // bytes of results
	seen   int64  // when a sweep found used in the future, if no request has followed

	limits  *SessionLimits
	fresh   bool // no record yet
	full    bool // and its key has no room for one
	verdict verdict
	status  message.ReplyStatus // of a definite verdict
	cache   *message.Reply      // of verdictDone, when the request was this very one
}

type verdict uint8

const (
	verdictRun   verdict = iota
	verdictDone          // the number has executed
	verdictError         // it never can; status says why
	verdictLater         // not now
)

func sessionKey(kind byte, q *message.Request) []byte {
	key := make([]byte, 0, 1+32+16+8)
	key = append(key, kind)
	key = append(key, q.Client[:]...)
	return append(key, q.Session[:]...)
}

// resultHead is the size of a result's row without the result: slot, status, two digests
// and a length.
const resultHead = 8 + 1 + 32 + 32 + 4

func resultKey(q *message.Request, number uint64) []byte {
	return binary.BigEndian.AppendUint64(sessionKey(rowResult, q), number)
}

// openSession judges a request against the rows. Sessions that are there end by
// agreed time. Whether one may begin is a matter of the present, the time that the
// batch itself has: agreed time never goes back, so after all clocks were ahead for
// a moment no new session would be of its time for as long.
func (x *Executor) openSession(rows machine.Rows, q *message.Request, present int64) *session {
	a := x.authority()
	if a.fence(q) != control.Allowed {
		return &session{verdict: verdictLater}
	}
	limits := &x.Sessions
	s := &session{}
	value, ok := rows.Get(sessionKey(rowSession, q))
	if ok {
		*s = decodeSession(value)
	}
	s.limits, s.fresh = limits, !ok
	switch {
	case !x.allowed(q):
		s.verdict, s.status = verdictError, message.Denied
	case s.fresh:
		x.judgeFresh(rows, s, q, present)
	case q.Number <= s.acked:
		s.verdict, s.status = verdictError, message.TooOld
	case x.findResult(rows, s, q):
	case x.state.Time > s.used+limits.Expiry:
		s.verdict, s.status = verdictError, message.Expired
	case q.Number > max(s.acked, q.Acked)+limits.Window:
		s.verdict = verdictLater
	}
	if s.verdict == verdictRun && !x.delegationHolds(q, present) { // not definite, because a later batch may have an earlier time
		s.verdict = verdictLater
	}
	if s.verdict == verdictRun && a.throttled(q) {
		s.verdict = verdictLater
	}
	return s
}

func decodeSession(value []byte) session {
	r := wire.NewReader(value)
	s := session{used: r.I64(), acked: r.U64(), top: r.U64(), cached: r.U64()}
	if r.Left() > 0 {
		s.seen = r.I64()
	}
	if r.Done() != nil {
		panic("exec: session record does not decode")
	}
	return s
}

// judgeFresh decides whether a first request may open its session.
func (x *Executor) judgeFresh(rows machine.Rows, s *session, q *message.Request, now int64) {
	opened, all := q.Session.Opened(), clientOf(rows, q)
	switch {
	case !all.floor.covers(opened) && x.tooManyKeyspaces(rows, q, now):
		s.verdict = verdictLater
	case opened < now-s.limits.Expiry, all.floor.covers(opened):
		s.verdict, s.status = verdictError, message.Expired
	case opened > now+s.limits.Expiry, q.Number > q.Acked+s.limits.Window, opened > now+futureBound && all.tooManyAhead(rows, q, now, s.limits):
		s.verdict = verdictLater
	case all.waits(s.limits, now):
		s.verdict, s.full = verdictLater, true
	}
}

// tooManyAhead reports whether a session that is dated in the future must wait.
func (c *clientRecord) tooManyAhead(rows machine.Rows, q *message.Request, now int64, limits *SessionLimits) bool {
	if !protocol.Has(machine.ProtocolOf(rows), protocol.ManySessions) {
		return c.sessions >= limits.Records/2 && countFuture(rows, q, now) >= limits.Records/2
	}
	if c.sessions < limits.MaxRecords()/2 {
		return false
	}
	lo, left := append([]byte{rowSession}, q.Client[:]...), min(limits.Records, limits.MaxRecords())/2
	rows.Scan(binary.BigEndian.AppendUint64(slices.Clip(lo), uint64(now+futureBound+1)), after(lo), func(_, _ []byte) bool {
		left--
		return left > 0
	})
	return left <= 0
}

// countFuture counts the client's sessions that were opened well after now: by a
// clock that is fast. They take at most half of the records, so that the floor
// need never rise far beyond now.
func countFuture(rows machine.Rows, q *message.Request, now int64) int {
	count := 0
	lo := append([]byte{rowSession}, q.Client[:]...)
	rows.Scan(lo, after(lo), func(key, _ []byte) bool {
		if sessionOf(key).Opened() > now+futureBound {
			count++
		}
		return true
	})
	return count
}

// clientRecord is what holds for all sessions of a client.
type clientRecord struct {
	floor    sessionFloor
	sessions int // that have one

	// These are zero before protocol.ManySessions.
	results   uint32 // the resultUnits of all sessions
	fullUntil int64  // a time of the batches; see waits
}

func clientKey(q *message.Request) []byte { return append([]byte{rowClient}, q.Client[:]...) }

func clientOf(rows machine.Rows, q *message.Request) (c clientRecord) {
	if value, ok := rows.Get(clientKey(q)); ok {
		r := wire.NewReader(value)
		c.floor.top, c.sessions = r.I64(), int(r.U64())
		for r.Left() >= 16 {
			c.floor.gaps = append(c.floor.gaps, gap{r.I64(), r.I64()})
		}
		if r.Left() > 0 {
			c.results, c.fullUntil = r.U32(), r.I64()
		}
		if r.Done() != nil {
			panic("exec: client record does not decode")
		}
	}
	return c
}

// shut makes it true for ever that a session without a record is over.
func (x *Executor) shut(rows *scoped, q *message.Request) {
	if c, opened := clientOf(rows, q), q.Session.Opened(); !c.floor.covers(opened) {
		x.countKeyspace(rows, q)
		c.floor.cover(opened, rows.t.present, protocol.Has(machine.ProtocolOf(rows), protocol.ClockRecovery))
		rows.Set(clientKey(q), c.encode())
	}
}

// findResult looks for the number's result and reports whether it executed.
func (x *Executor) findResult(rows machine.Rows, s *session, q *message.Request) bool {
	if q.Number > s.top {
		return false // spares the search for a row that is not there
	}
	value, ok := rows.Get(resultKey(q, q.Number))
	if !ok {
		return false
	}
	r := wire.NewReader(value)
	p := &message.Reply{Seq: message.Seq(r.U64()), Status: message.ReplyStatus(r.U8())}
	digest := r.Digest()
	p.Digest = r.Digest()
	p.Result = append([]byte(nil), r.Bytes(message.MaxResult)...)
	if r.Done() != nil {
		panic("exec: result does not decode")
	}
	s.verdict, s.cache = verdictDone, p
	if digest != q.Frame().Digest() {
		s.verdict, s.status = verdictError, message.Reused
	}
	return true
}

// save records that q executed, and its result.
func (s *session) save(rows machine.Rows, q *message.Request, p *message.Reply, now, present int64) {
	if s.fresh && !protocol.Has(machine.ProtocolOf(rows), protocol.ManySessions) { // else addRecord has counted it
		makeRoom(rows, q, now, present, s.limits)
	}
	s.used, s.seen = now, 0
	for ; s.acked < q.Acked; s.acked++ {
		number := s.acked + 1
		if number > s.top {
			s.acked = q.Acked
			break
		}
		s.drop(rows, q, number, true)
	}
	s.top = max(s.top, q.Number)
	w := wire.Writer{B: make([]byte, 0, resultHead+len(p.Result))}
	w.U64(uint64(p.Seq))
	w.U8(uint8(p.Status))
	d := q.Frame().Digest()
	w.Raw(d[:])
	w.Raw(p.Digest[:])
	w.Bytes(p.Result)
	rows.Add(resultKey(q, q.Number), w.B)
	s.cached += uint64(len(p.Result))
	for number := s.acked + 1; s.cached > s.limits.Cached && number <= s.top; number++ {
		if number != q.Number { // numbers may come in any order
			s.drop(rows, q, number, false)
		}
	}
	rows.Set(sessionKey(rowSession, q), s.encode())
}

func (s *session) encode() []byte {
	rec := wire.Writer{B: make([]byte, 0, 5*8)}
	rec.I64(s.used)
	rec.U64(s.acked)
	rec.U64(s.top)
	rec.U64(s.cached)
	if s.seen != 0 {
		rec.I64(s.seen)
	}
	return rec.B
}

// drop forgets a number's result: wholly once it is acked, else only its
// bytes, so that it still cannot execute again.
func (s *session) drop(rows machine.Rows, q *message.Request, number uint64, whole bool) {
	key := resultKey(q, number)
	if rows, ok := rows.(*scoped); ok && whole {
		if length, known := rows.length(key); known {
			s.cached -= uint64(length - resultHead)
			rows.Delete(key)
			return
		}
	}
	value, ok := rows.Get(key)
	if !ok {
		return
	}
	r := wire.NewReader(value)
	head := append([]byte(nil), r.Raw(resultHead-4)...)
	size := uint64(len(r.Bytes(message.MaxResult)))
	s.cached -= size
	if whole {
		rows.Delete(key)
	}
	if whole || size == 0 {
		return
	}
	w := wire.Writer{B: head}
	w.B[8] = uint8(message.TooOld)
	w.Bytes(nil)
	rows.Set(key, w.B)
}

// makeRoom counts a new session, and now and then deletes some of the client's that need
// not be kept any more: unused for E, and opened before that; or, if the limit is reached
// all the same, those unused for longest. The floor rises to them.
func makeRoom(rows machine.Rows, q *message.Request, now, present int64, limits *SessionLimits) {
	c := clientOf(rows, q)
	if full := c.sessions >= limits.Records; full || c.sessions%sweepEvery == 0 && c.sessions > 0 {
		leaving, live := livedOf(rows, q, now, present, limits.Expiry)
		if full && len(leaving) == 0 {
			leaving = live[:min(max(limits.Records/4, 1), len(live))]
		}
		for gone := uint64(0); len(leaving) > 0 && gone < sweepBytes; leaving = leaving[1:] {
			gone += leaving[0].cached
			c.drop(rows, leaving[0].key, leaving[0].cached, present)
		}
	}
	c.sessions++
	rows.Set(clientKey(q), c.encode())
}

// lived is a session's record.
type lived struct {
	key    []byte
	used   int64
	cached uint64
}

// livedOf are the sessions of a client that are over, and the others that it opened by
// now, unused for longest first.
func livedOf(rows machine.Rows, q *message.Request, now, present, expiry int64) (over, live []lived) {
	lo := append([]byte{rowSession}, q.Client[:]...)
	rows.Scan(lo, after(lo), func(key, value []byte) bool {
		s, opened := decodeSession(value), sessionOf(key).Opened()
		x := lived{append([]byte(nil), key...), s.used, s.cached}
		switch {
		case now > s.used+expiry && present > opened+expiry:
			over = append(over, x)
		case opened <= present+futureBound, opened <= now+futureBound && protocol.Has(machine.ProtocolOf(rows), protocol.ClockRecovery):
			live = append(live, x)
		}
		return true
	})
	slices.SortStableFunc(live, func(a, b lived) int { return cmp.Compare(a.used, b.used) })
	return over, live
}

// drop deletes a session's record and its results. It cannot be opened again.
func (c *clientRecord) drop(rows machine.Rows, key []byte, cached uint64, present int64) {
	c.floor.cover(sessionOf(key).Opened(), present, protocol.Has(machine.ProtocolOf(rows), protocol.ClockRecovery))
	c.sessions--
	c.results -= min(c.results, resultUnits(cached))
	rows.Delete(key)
	lo := append([]byte{rowResult}, key[1:]...)
	var results [][]byte
	rows.Scan(lo, after(lo), func(key, _ []byte) bool {
		results = append(results, append([]byte(nil), key...))
		return true
	})
	for _, key := range results {
		rows.Delete(key)
	}
}

// after is the end of the rows whose keys begin with prefix and go on with a
// session or a number, which are at most 16 bytes.
func after(prefix []byte) []byte {
	return append(append([]byte(nil), prefix...), bytes.Repeat([]byte{0xff}, 17)...)
}

func sessionOf(key []byte) (id message.SessionID) {
	copy(id[:], key[33:])
	return id
}

// read gives the session rows of a request's keyspace, read only.
func (x *Executor) read(q *message.Request) *scoped {
	return x.track().scope(q.Keyspace, partSessions)
}

// look judges a request against the executed state. The last answer is kept:
// a new request is asked for twice in a row, and most of its rows are not there.
func (x *Executor) look(q *message.Request) *session {
	looked := &x.state.derived.looked
	if looked.request != q || looked.seq != x.state.Seq {
		looked.request, looked.seq = q, x.state.Seq
		looked.session = x.openSession(x.read(q), q, 0) // the present is for the order to say
	}
	return looked.session
}

// Judge serves pbft.Judge from the executed state. full says that the request waits for control.LimitSessions.
func (x *Executor) Judge(q *message.Request, now int64) (a pbft.Admission, full bool) {
	if x.state.Partial {
		return pbft.NotNow, false
	}
	switch x.look(q).verdict {
	case verdictRun:
		return pbft.Admissible, false
	case verdictLater: // a new session, or too early
		s := x.openSession(x.read(q), q, now)
		if s.verdict == verdictLater {
			return pbft.NotNow, s.full
		}
		return pbft.Admissible, false // if it has expired, the order will say so
	}
	return pbft.Executed, false
}

// Answer returns the answer to a request that has executed or never can, with the full
// result, and reports whether there is one. Only the executed state decides: what
// this replica's clock says is no outcome.
func (x *Executor) Answer(q *message.Request) (p message.Reply, ok bool) {
	if x.state.Partial {
		return p, false
	}
	s := x.look(q)
	switch s.verdict {
	case verdictDone:
		if s.cache.Status == message.Done && s.cache.Seq <= x.LastRollback() {
			return message.Reply{Status: message.TooOld}, true // another client may have been given the same token
		}
		p = *s.cache
		p.Full = p.Status == message.Done
		return p, true
	case verdictError:
		return message.Reply{Status: s.status}, true
	}
	return p, false
}
