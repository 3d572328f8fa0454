package exec

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// Thousands of processes may share a client key, and each has its own sessions. If a new session evicted
// one that is in use, its owner would open another and evict the next. So from protocol.ManySessions on,
// the sessions of one key in one keyspace have a budget of SessionLimits.Bytes:
//
//  1. A record counts for recordBytes, and records may take half of the budget.
//  2. A new session beyond that evicts a batch of idle ones, longest unused first. The floor rises to them [I3].
//  3. If too few are idle, the key's further new sessions wait for fullMillis. That also bounds the scans.
//  4. Long results take what the records leave. Beyond that, the sessions that were used longest ago lose
//     their results, but keep their records.
//
// For example, 5,000 hosts renew their leases while a script runs the command line 100 times a second. After
// two minutes the key has 16,384 records. Each further 512 commands then evict the 512 oldest commands.
const (
	// DefaultSessionBytes has room for 16,384 records.
	DefaultSessionBytes = 256 << 20
	// recordBytes is what a record counts for with its short results. A full window can take twice as much.
	recordBytes = 8 << 10

	idleMillis = 60_000 // without a request, after which a session may be evicted
	fullMillis = 1000
	batchShare = 32 // one scan frees one part in so many
)

func (l *SessionLimits) budget() uint64 { return cmp.Or(l.Bytes, DefaultSessionBytes) }

// MaxRecords returns how many records the budget has room for.
func (l *SessionLimits) MaxRecords() int { return max(int(l.budget()/2/recordBytes), 1) }

// resultUnits is what cached results count for beyond their record, in recordBytes. A request with
// a short result does not change it, and so need not write its client's row.
func resultUnits(cached uint64) uint32 { return uint32(cached / recordBytes) }

// waits applies rule 3. A pause that lies too far ahead was set before the clocks went back.
func (c *clientRecord) waits(limits *SessionLimits, present int64) bool {
	return c.sessions >= limits.MaxRecords() && present < c.fullUntil && c.fullUntil <= present+idleMillis
}

// byLastUse returns all sessions of a client, longest unused first, and counts their results anew.
// The count may be off, because deleting a keyspace drops results, and earlier versions kept none.
func (c *clientRecord) byLastUse(rows machine.Rows, q *message.Request) (all []lived) {
	lo := append([]byte{rowSession}, q.Client[:]...)
	c.results = 0
	rows.Scan(lo, after(lo), func(key, value []byte) bool {
		s := decodeSession(value)
		all, c.results = append(all, lived{bytes.Clone(key), s.used, s.cached}), c.results+resultUnits(s.cached)
		return true
	})
	slices.SortStableFunc(all, func(a, b lived) int { return cmp.Compare(a.used, b.used) })
	return all
}

// evictable reports whether a session is idle. While agreed time stands still it does not tell a
// session's age, and any may go that would not raise the floor beyond it.
func (s lived) evictable(now, present int64) bool {
	opened := sessionOf(s.key).Opened()
	if now > present+idleMillis {
		return opened <= now+futureBound
	}
	return now > max(s.used, opened)+idleMillis
}

// addRecord counts the record of a new session, and reports whether there was room for it.
func (x *Executor) addRecord(rows *scoped, q *message.Request) (added bool) {
	c, most := clientOf(rows, q), x.Sessions.MaxRecords()
	if c.sessions >= most {
		before := rows.t.cost
		c.evictIdle(rows, q, max(most/batchShare, 1), x.state.Time, rows.t.present)
		x.out.Report.Evictions = append(x.out.Report.Evictions, Eviction{q.Client, rows.t.cost - before})
	}
	if added = c.sessions < most; added {
		c.sessions++
	} else {
		x.out.Report.reached(control.LimitSessions, q.Client)
	}
	rows.Set(clientKey(q), c.encode())
	return added
}

// evictIdle applies rules 2 and 3.
func (c *clientRecord) evictIdle(rows machine.Rows, q *message.Request, count int, now, present int64) {
	idle := slices.DeleteFunc(c.byLastUse(rows, q), func(s lived) bool { return !s.evictable(now, present) })
	c.fullUntil = 0
	if len(idle) < count {
		c.fullUntil, count = present+fullMillis, len(idle)
	}
	for i, gone := 0, uint64(0); i < count && gone < sweepBytes; i++ {
		gone += idle[i].cached
		c.drop(rows, idle[i].key, idle[i].cached, present)
	}
}

// countResults follows a request that has changed the bytes of its session's results, and applies rule 4.
func (x *Executor) countResults(rows machine.Rows, q *message.Request, before, after uint64) {
	if resultUnits(before) == resultUnits(after) {
		return
	}
	c := clientOf(rows, q)
	c.results = c.results - min(c.results, resultUnits(before)) + resultUnits(after)
	if most := resultUnits(x.Sessions.budget()); uint32(c.sessions)+c.results > most {
		for _, s := range c.byLastUse(rows, q) {
			if uint32(c.sessions)+c.results <= most-most/batchShare {
				break
			}
			if other := sessionOf(s.key); other != q.Session && resultUnits(s.cached) > 0 {
				dropResults(rows, &message.Request{Client: q.Client, Session: other})
				c.results -= resultUnits(s.cached)
				x.out.Report.reached(control.LimitSessionResults, q.Client)
			}
		}
	}
	rows.Set(clientKey(q), c.encode())
}

// dropResults forgets the bytes of a session's results. Their numbers still cannot execute again.
func dropResults(rows machine.Rows, q *message.Request) {
	key := sessionKey(rowSession, q)
	value, _ := rows.Get(key)
	s := decodeSession(value)
	for number := s.top; number > s.acked && s.cached > 0; number-- {
		s.drop(rows, q, number, false)
	}
	rows.Set(key, s.encode())
}

// resultRowBytes is about what the row of a result takes with its key, and without the result.
const resultRowBytes = 256

// resultBytes leaves out the row of the last result, which every session has.
func (s *session) resultBytes() int64 {
	return int64(s.cached + resultRowBytes*(max(s.top, s.acked+1)-(s.acked+1)))
}

// KeySessions are the sessions of a request's key in its keyspace, in the executed state.
type KeySessions struct {
	x *Executor
	q *message.Request
}

// SessionsOf returns those of a request.
func (x *Executor) SessionsOf(q *message.Request) KeySessions { return KeySessions{x, q} }

// Count returns how many have a record.
func (k KeySessions) Count() int { return clientOf(k.x.read(k.q), k.q).sessions }

// Opens reports whether the request's own session has no record yet.
func (k KeySessions) Opens() bool { return k.x.look(k.q).fresh }

// CachedBytes returns the size of their results. It reads every record.
func (k KeySessions) CachedBytes() (kept uint64) {
	lo := append([]byte{rowSession}, k.q.Client[:]...)
	k.x.read(k.q).Scan(lo, after(lo), func(_, value []byte) bool {
		kept += decodeSession(value).cached
		return true
	})
	return kept
}
