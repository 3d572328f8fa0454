package group

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

var errBackupRight = errors.New("this key does not have the backup right")

// backUp makes the slot a checkpoint, so that a backup has every earlier write.
func (s *State) backUp(d *directory.Directory, principal auth.PublicKey, op *control.Backup) error {
	if !s.Policy.MayBackUp(principal) {
		return errBackupRight
	}
	if s.publish(); s.Group == 0 {
		d.Hold(op.HoldMillis)
	}
	return nil
}

func (s *State) recordBackup(e *Env, d *directory.Directory, key auth.PublicKey, op *control.BackedUp) error {
	if !s.has(protocol.BackupRecords) { // the upgrade has begun, but is not in force
		return errors.New("the cluster records backups once its upgrade is complete")
	}
	if !s.Policy.MayBackUp(key) {
		return errBackupRight
	}
	d.RecordBackup(op.BackupRecord, e.Present)
	return nil
}

// CheckOrigin refuses rows of another cluster whose operators have not approved this one.
func (s *State) CheckOrigin(e *Env) error {
	if s.founding != nil {
		if old := directory.Edit(e.Control, e.Time).Head(); old != nil {
			return s.founding.CheckApproval(old)
		}
	}
	return nil
}

// Directory returns the executed directory of group 0.
func (s *State) Directory(e *Env) *directory.Snapshot {
	if s.founding != nil {
		return directory.NewCopy(s.founding, nil, nil).Snapshot
	}
	return directory.Snapshot{}.With(s.Summary.Directory.Version, directory.Changes(e.Control, 0))
}

// whole returns the spans of which the state has every row, served or not.
func (s *State) whole() spans {
	if s.Status.Phase == directory.Sealed || s.Status.Phase == directory.Arrived {
		return s.spans.with(s.move.seal.spans)
	}
	return s.spans
}

// Base collects the first state of a group that replaces a lost one.
type Base struct {
	Ranges  directory.Ranges // that the group will own
	Opened  bool             // they include those of an undecided move
	Missing directory.Ranges // those that no state has supplied yet
	Time    int64            // the latest agreed time of those states

	MachineVersion int // likewise

	seq     uint64       // likewise Call.Seq
	running int64        // likewise running time
	skipped versionFloor // and the highest floor
	spans   spans
	sources []source

	directory machine.Rows // the cluster keyspace of the old group 0, if this is the new one
}

type source struct {
	rows   machine.Rows
	ranges directory.Ranges
}

// NewBase starts with the newest state of the lost group itself, which may be nil.
func NewBase(lost *directory.Group, s *State, e *Env) *Base {
	b, m := &Base{Ranges: lost.Ranges}, lost.Orders.Move
	if b.Opened = s != nil && m.Undecided() && s.Status.Move == m.Number && s.Status.Phase == directory.Open; b.Opened {
		b.Ranges = b.Ranges.Union(m.Ranges)
	}
	if b.Missing = b.Ranges; s != nil {
		b.Take(s, e)
	}
	return b
}

// Take adds the missing ranges that a recovered state has in full, and returns them.
// Whatever else the state holds belongs to other groups by now.
func (b *Base) Take(s *State, e *Env) directory.Ranges {
	taken := s.whole().without(directory.Everything().Without(b.Missing))
	ranges := taken.ranges()
	if len(ranges) > 0 {
		b.Missing, b.spans, b.sources = b.Missing.Without(ranges), b.spans.with(taken), append(b.sources, source{e.All, ranges})
		b.Time, b.seq = max(b.Time, e.Time, s.move.seal.time), max(b.seq, e.Seq+s.SeqOffset, s.move.seal.seq)
		for _, x := range s.floors {
			b.Time = x.At(b.Time)
		}
		if b.running = max(b.running, s.timeline.running); s.has(protocol.ClockRecovery) {
			b.running = max(b.running, s.move.seal.running())
		}
		b.skipped, b.MachineVersion = max(b.skipped, s.skipped), max(b.MachineVersion, e.MachineVersion)
	}
	return ranges
}

// Rows yields the rows of the taken ranges, as Env.All has them.
func (b *Base) Rows(yield func(key, value []byte) bool) {
	more := true
	for _, x := range b.sources {
		x.rows.Scan(nil, nil, func(key, value []byte) bool {
			if position, moves := RowPosition(key); more && moves && x.ranges.Has(position) {
				more = yield(key, value)
			}
			return more
		})
	}
}

// Write stores the new group's control state. Ranges that are still missing start empty.
// The policy must be the directory's, because the recovered ones may admit revoked keys.
func (b *Base) Write(e *Env, policy *directory.Policy) directory.Summary {
	s := &State{record: record{cluster: e.Epoch.Config.Cluster, Group: e.Epoch.Config.Group, SeqOffset: b.seq}}
	s.setSpans(e, b.spans.cover(b.spans.ranges().Union(b.Missing)))
	b.skipped.write(e)
	copyDirectory(e.Control, b.directory)
	s.setPolicy(e, codec.Encode(policy))
	if b.running > b.Time { // the members then state that their clocks are behind it
		s.setRunning(e, b.running)
	}
	e.Control.Set([]byte{rowRecord}, codec.Encode(&s.record))
	return s.Summary
}
