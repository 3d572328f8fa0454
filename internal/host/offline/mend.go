package offline

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// Mending lets an offline state go on without the rows that it has lost.
//
// Execution relies on rows that refer to each other, and takes an absent row for one that never existed.
// So State.Mend first makes the state consistent, without changing its slot:
//
//  1. It writes again each lost row whose value it can guess, as the row's digest confirms.
//  2. It mends the control state (package group) and the due index.
//  3. In each damaged keyspace it mends the sessions, the transactions and the restore (exec.Repair), and has
//     the machine mend its own rows. A machine that is no loss.Mender loses the whole keyspace.
//
// The caller then executes the later slots, in which the operations of those keyspaces pass through
// their loss.Mended (mendreplay.go), and calls Finish. The roots of such a state match no signed one.
//
// For example, one block had a keyspace's usage row, a session and its first ten keys. The usage row is
// counted anew, the session gets a record with which its later requests run and then expires, and the keys are listed.
type Mending struct {
	// Rebuilt says that the control state has rows of the directory's copy that no digest has confirmed.
	Rebuilt bool

	of     State
	mender loss.Mender // may be nil
	damage loss.Damage // by the engine's keys
	repair *exec.Repair

	keyspaces map[wire.Digest]*mendedKeyspace
	items     []loss.Item // of no one keyspace

	split       heldSplit
	tasksDone   uint64 // in the saved state
	restoreLost bool   // rows of a staged restore may be lost
	err         error  // see Err
}

// mendedKeyspace is a keyspace that has lost rows.
type mendedKeyspace struct {
	exec.Repaired
	machine loss.Mended // nil if the whole keyspace is given up
	altered bool        // its machine's rows differ from those of the old group
}

// Mend begins a Mending. c is the newest certified copy of the directory.
// The error is group.ErrControlLost, or that of Err.
func (s State) Mend(d loss.Damage, mender loss.Mender, c *directory.Copy) (*Mending, error) {
	m := &Mending{of: s, mender: mender, damage: d, keyspaces: map[wire.Digest]*mendedKeyspace{}}
	e := s.x.Edit()
	m.guess(e, c)
	if err := m.mendControl(e, c); err != nil {
		return nil, err
	}
	s.state.Replace(s.state.Record)
	m.repair = e.Repair(m.damage)
	m.restoreLost = m.repair.RestoreLost
	if control := s.x.Control(); control != nil {
		m.tasksDone = control.Status.Task
	}
	pause := m.pauser(e)
	for _, hash := range m.damagedKeyspaces() {
		m.mendKeyspace(e, hash, pause)
	}
	m.repair.DueIndex(e, m.mendedHashes())
	s.commit()
	s.x.Supervise(m)
	if control := s.x.Control(); control != nil {
		if _, _, splits := control.Split(); splits {
			m.HoldsSplit(m.repair.Split)
		}
	}
	m.Executed(s.x.Edit(), nil)
	return m, m.err
}

// pauser returns a loss.Keyspace.Pause that bounds the memory of the writes.
func (m *Mending) pauser(e exec.Editor) func() {
	saved := 0
	return func() {
		if e.Written()-saved >= slotBytes {
			saved = e.Written()
			m.of.save()
		}
	}
}

func (m *Mending) controlDamage() loss.Damage {
	return m.damage.Within(exec.MachinePrefix(pbft.ClusterKeyspace))
}

// guess restores the lost rows that other rows, or the directory's copy, give away.
func (m *Mending) guess(e exec.Editor, c *directory.Copy) {
	wanted, values := map[wire.Digest]bool{}, map[wire.Digest][]byte{}
	for _, r := range m.damage.Rows {
		wanted[r.Digest] = true
	}
	try := func(value []byte) {
		if digest := sha256.Sum256(value); wanted[digest] {
			values[digest] = bytes.Clone(value)
		}
	}
	if !m.controlDamage().Empty() {
		group.Guess(c, try)
	}
	if m.mender != nil {
		e.EachKeyspace(func(hash wire.Digest) { m.mender.Guess(e.Stored(hash), try) })
	}
	m.damage.Rows = slices.DeleteFunc(m.damage.Rows, func(r loss.Row) bool {
		value, found := values[r.Digest]
		if found {
			e.Env().All.Set(r.Key[1:], value)
		}
		return found
	})
}

func (m *Mending) mendControl(e exec.Editor, c *directory.Copy) (err error) {
	x, g, env := m.of.x, m.of.state, e.Env()
	k := &loss.Keyspace{Rows: env.Control, Damage: m.controlDamage(), Time: g.Time, Pause: func() {}}
	if k.Damage.Empty() {
		return nil
	} else if x.Founding == nil || !x.Has(protocol.Directory) {
		return group.ErrControlLost
	}
	what := "some of the group's own records, such as its history of events"
	if g.Summary, m.Rebuilt, err = group.Mend(env, k, g.Summary, c); m.Rebuilt {
		what = fmt.Sprintf("some of the group's own records, for which version %d of the cluster directory was used", c.Version)
	}
	m.items = append(m.items, loss.Item{Kind: loss.Other, Name: what})
	return err
}

// damagedKeyspaces returns the hashes of those that have lost rows, ascending. It notes the spans that may hide others.
func (m *Mending) damagedKeyspaces() (hashes []wire.Digest) {
	add := func(key []byte) {
		if len(key) > sha256.Size && (len(hashes) == 0 || hashes[len(hashes)-1] != wire.Digest(key[1:])) {
			hashes = append(hashes, wire.Digest(key[1:]))
		}
	}
	for _, r := range m.damage.Rows {
		add(r.Key)
	}
	for _, s := range m.damage.Spans {
		if add(s.Lo); len(s.Lo) <= sha256.Size || !bytes.HasPrefix(s.Hi, s.Lo[:1+sha256.Size]) {
			what := fmt.Sprintf("any keyspace whose name has a SHA-256 from %.8x up to %.8x, and that is missing afterwards", hashBound(s.Lo), hashBound(s.Hi))
			m.items = append(m.items, loss.Item{Kind: loss.Other, Name: what})
			add(s.Hi)
		}
	}
	slices.SortFunc(hashes, compareDigests)
	return slices.Compact(hashes)
}

func (m *Mending) mendedHashes() []wire.Digest {
	return slices.SortedFunc(maps.Keys(m.keyspaces), compareDigests)
}

func compareDigests(a, b wire.Digest) int { return bytes.Compare(a[:], b[:]) }

// hashBound returns the keyspace's hash in a bound of the engine's keys, padded.
func hashBound(key []byte) []byte {
	if key[0] > engine.SpaceRows {
		return bytes.Repeat([]byte{0xff}, sha256.Size)
	}
	return slices.Concat(key[1:], make([]byte, sha256.Size))
}

func (m *Mending) mendKeyspace(e exec.Editor, hash wire.Digest, pause func()) {
	k := &mendedKeyspace{Repaired: m.repair.Keyspace(e, hash, pause)}
	if m.keyspaces[hash] = k; k.Internal {
		return
	}
	if k.RestoreHit {
		m.refuse(k.Name, beingRestored)
	}
	if k.PartsLost {
		m.refuse(k.Name, "has lost the records of unfinished transactions across keyspaces")
	}
	m.restoreLost = m.restoreLost || k.StagingLost
	k.altered = k.Data.Void || !k.Data.Damage.Empty()
	switch {
	case k.Unborn: // its split is held, and then begins again
		k.machine = &untouched{}
	case m.mender != nil:
		k.machine = m.mender.Mend(k.Data)
	case k.altered:
		k.Data.Clear(nil, nil)
	default:
		k.machine = &untouched{}
	}
	k.altered = k.altered || k.Data.Void
}

// untouched is the loss.Mended of a keyspace whose machine has lost nothing that it needs.
type untouched struct{ doubted bool }

func (*untouched) Repeat(_ machine.Rows, _ machine.Call, execute func() []byte) bool {
	execute()
	return true
}

func (u *untouched) Doubt(machine.Rows, machine.Call) { u.doubted = true }

func (u *untouched) Finish(machine.Rows) []loss.Item {
	if !u.doubted {
		return nil
	}
	return []loss.Item{{Kind: loss.Other, Name: "some recent calls, which may have run; it keeps its data, which may be outdated"}}
}

// Finish follows the last slot, and returns what is lost, by keyspace.
func (m *Mending) Finish() (items []loss.Item) {
	m.of.x.Supervise(nil)
	e := m.of.x.Edit()
	for _, hash := range m.mendedHashes() {
		items = append(items, m.finishKeyspace(e, hash)...)
	}
	e.DropSplit()
	m.of.commit()
	slices.SortStableFunc(items, func(a, b loss.Item) int { return cmp.Compare(a.Keyspace, b.Keyspace) })
	return append(items, m.items...)
}

func (m *Mending) finishKeyspace(e exec.Editor, hash wire.Digest) (items []loss.Item) {
	k := m.keyspaces[hash]
	finished := m.repair.Finish(e, hash, k.altered, func(rows machine.Rows) {
		if k.machine != nil {
			items = k.machine.Finish(rows)
		}
	})
	note := func(lost bool, what string) {
		if lost {
			items = append(items, loss.Item{Kind: loss.Other, Name: what})
		}
	}
	note(k.machine == nil && !k.Internal, "all its data, because its state machine cannot do without single rows")
	note(k.PagesDeleted, "the pages that were uploaded to restore it")
	note(finished.SessionsEnded, "some sessions of its clients, which have expired")
	note(finished.NameMissed, "its name, which `tagma keyspace ls` shows again after the next write to it")
	for i := range items {
		items[i].Keyspace, items[i].Hash = string(finished.Name), hash
	}
	return items
}
