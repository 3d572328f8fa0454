package conn

import (
	"maps"
	"slices"
)

// A gateway's callers choose the names of tables, and each name needs a session of about 8 KiB. So a router keeps a bounded
// number, and drops the longest unused. Keyspaces without data have a smaller limit of their own. A flood of wrong names then
// cannot displace the sessions of real shards, each of which would leave a new session at its replicas.
const (
	maxEmptySessions = 1 << 10
	maxSessions      = 1 << 14
	minTrimInterval  = 256 // new sessions
)

// needsTrim needs mu.
func (r *Router) needsTrim() bool { return len(r.keyspaces) > max(r.trimAt, maxEmptySessions) }

// inUse needs the router's routing and mu.
func (s *Keyspace) inUse() bool {
	running := s.loop != nil && (s.loop.active || s.loop.hasWork())
	return s.scheduled || running
}

// trim drops the idle sessions beyond the bounds. One that a client still has keeps working. The caller holds routing and mu.
func (r *Router) trim() {
	newestFirst := slices.SortedFunc(maps.Keys(r.keyspaces), func(a, b Binding) int { return r.keyspaces[b].used.Compare(r.keyspaces[a].used) })
	var empty, others int
	for _, b := range newestFirst {
		s := r.keyspaces[b]
		if s == r.first || s.inUse() {
			continue
		}
		kept, limit := &others, maxSessions
		if s.Fresh.isEmpty() {
			kept, limit = &empty, maxEmptySessions
		}
		if *kept < limit {
			*kept++
			continue
		}
		delete(r.keyspaces, b)
		s.Fresh.release()
		if s.loop != nil {
			s.loop.listed = false
		}
	}
	r.loops = slices.DeleteFunc(r.loops, func(l *loop) bool { return !l.listed })
	maps.DeleteFunc(r.owners, func(_ uint64, l *loop) bool { return !l.listed })
	r.trimAt = len(r.keyspaces) + max(len(r.keyspaces)/8, minTrimInterval)
}
