package proof

import (
	"errors"
	"fmt"
)

// ErrStale reports a valid proof of a state that is older than allowed.
var ErrStale = errors.New("its checkpoint is too old")

// checkpointLag is the time, in milliseconds, within which a working group is expected to
// cover a write with a stable checkpoint.
const checkpointLag = 10_000

// Freshness is what a client has seen of one keyspace. It compares the keyspace's
// versions, because slots restart when it moves. Times are in milliseconds since 1970.
type Freshness struct {
	seen    uint64   // the highest version
	covered uint64   // the highest that a checkpoint is known or expected to cover
	pending sighting // becomes covered if the group still answers after checkpointLag
	current sighting // of the last exact quorum read
}

type sighting struct {
	version uint64
	at      int64
}

// Mark is the start of an operation. Only what was seen before it binds the operation.
type Mark struct {
	at            int64
	seen, covered uint64
}

// Seen returns the highest version.
func (f *Freshness) Seen() uint64 { return f.seen }

// Mark starts an operation.
func (f *Freshness) Mark(now int64) Mark { return Mark{now, f.seen, f.covered} }

// Agreed notes the version in an answer of the group. It is exact if it was the
// keyspace's newest at some moment after the mark.
func (f *Freshness) Agreed(m Mark, version uint64, exact bool) {
	if exact && version < m.seen { // the keyspace was deleted, and its versions have restarted
		*f = Freshness{}
	}
	if f.seen = max(f.seen, version); exact && m.at >= f.current.at {
		f.current = sighting{version, m.at}
	}
	if m.at-f.pending.at >= checkpointLag {
		f.covered, f.pending = max(f.covered, f.pending.version), sighting{f.seen, m.at}
	}
}

// Saw notes a version that the keyspace has had at some time. Unlike Agreed, it does not show that the group still works.
func (f *Freshness) Saw(version uint64) { f.seen = max(f.seen, version) }

// Proven notes an accepted proof.
func (f *Freshness) Proven(r Read) {
	f.seen, f.covered = max(f.seen, r.Version), max(f.covered, r.Version)
}

// Check returns an ErrStale unless a proven state is recent enough. A maxAge of 0 allows
// any age. allowLag excuses the versions that no checkpoint is expected to cover yet.
func (f *Freshness) Check(m Mark, r Read, now, maxAge int64, allowLag bool) error {
	floor := m.seen
	if allowLag {
		floor = m.covered
	}
	switch oldest := m.at - maxAge; {
	case r.Version < min(floor, f.seen):
		return fmt.Errorf("%w: it has revision %d, and this client has seen %d", ErrStale, r.Version, floor)
	case maxAge == 0, oldest <= r.Time && r.Time <= now:
		return nil
	case r.Version == f.current.version && max(oldest, 1) <= f.current.at && f.current.at <= now:
		return nil
	case r.Time > now:
		return fmt.Errorf("%w, or a clock is wrong: its time is %d ms in the future", ErrStale, r.Time-now)
	}
	return fmt.Errorf("%w: it was certified %d ms ago", ErrStale, now-r.Time)
}
