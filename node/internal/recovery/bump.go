package recovery

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/pbft"
)

// Revisions says how a recovery keeps the revisions of lost writes from being used again,
// which would make a resumed watch miss events. With the zero value, every keyspace jumps
// to machine.BumpTarget of the present time if writes may have been lost. Stored revisions
// never change. It applies to a machine.Bumper, such as the key-value machine.
type Revisions struct {
	// Keep lets the revisions continue from the recovered state.
	Keep bool
	// BumpBy is added to each keyspace's revision instead, whether or not writes were lost.
	BumpBy uint64
	// BumpTo takes the place of the target that follows from the time, to repeat a recovery exactly.
	BumpTo uint64
	// MarkCompacted also compacts the history before the new revision.
	MarkCompacted bool
}

// Bump returns what a recovery at a time does to the revisions.
func (r Revisions) Bump(lossy bool, now time.Time) machine.Bump {
	b := machine.Bump{By: r.BumpBy, Compact: r.MarkCompacted}
	if lossy && !r.Keep && b.By == 0 {
		b.To = cmp.Or(r.BumpTo, machine.BumpTarget(now.UnixMilli()))
	}
	return b
}

// bumper returns the machine that can bump the survivors' rows. If there is none, it
// fails only when the caller has asked for more than the default.
func (r Revisions) bumper(m machine.Machine, survivors []*Survivor) (machine.Bumper, error) {
	if max(r.BumpBy, r.BumpTo) > machine.MaxBump {
		return nil, advice.Refuse("use a smaller number", "revisions can be bumped by at most %d", uint64(machine.MaxBump))
	}
	foreign := m == nil && slices.ContainsFunc(survivors, func(x *Survivor) bool {
		return x.check.Owner.Kind != machineid.KeyValue && !x.check.Empty
	})
	if bumper, ok := orKeyValue(m).(machine.Bumper); ok && !foreign {
		return bumper, nil
	} else if r.BumpBy == 0 && !r.MarkCompacted {
		return nil, nil
	}
	return nil, advice.Refuse("leave out --bump-revision and --mark-compacted, or recover from the machine's own program", "this state machine has no revisions that could be bumped here")
}

// bumped returns the state that a new cluster created at a time starts from. It changes
// the working copies of the stores.
func (s *Salvaged) bumped(r Revisions, created time.Time) (*Salvaged, error) {
	m, err := r.bumper(s.machine, []*Survivor{s.Newest})
	b := r.Bump(s.Newest.stable != nil || !s.Complete(), created) // only backups have a certificate
	if m == nil || b == (machine.Bump{}) {
		return s, err
	}
	next := *s
	next.Groups = slices.Clone(s.Groups)
	for i, g := range next.Groups {
		at := slices.IndexFunc(s.Survivors, func(x *Survivor) bool { return filepath.Join(x.copied, datadir.RowsDir) == g.rows })
		if next.Groups[i].State, err = s.bumpStore(s.Survivors[at], m, b); err != nil {
			return nil, err
		}
	}
	next.State, s.Bump = next.Groups[0].State, b
	return &next, nil
}

func (s *Salvaged) bumpStore(x *Survivor, m machine.Bumper, b machine.Bump) (state pbft.Checkpoint, err error) {
	defer func() { err = errors.Join(err, x.close()) }()
	if _, err := x.openStore(s.Genesis); err != nil {
		return state, err
	}
	if err := x.remains.Plane().Bump(m, b, s.protocol); err != nil {
		return state, err
	}
	return x.flushSealed()
}

// flushSealed makes the open store the durable first state of a group.
func (x *Survivor) flushSealed() (state pbft.Checkpoint, err error) {
	if state, err = x.remains.Seal(); err == nil {
		_, err = x.rows.Flush()
	}
	return state, err
}
