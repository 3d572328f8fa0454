package exec

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// Mending lets an offline state go on without the rows that it has lost.
//
// Execution relies on rows that refer to each other, and takes an absent row for one that never existed.
// So Executor.Mend first makes the state consistent, without changing its slot:
//
//  1. It writes again each lost row whose value it can guess, as the row's digest confirms.
//  2. It mends the control state (package group) and the due index.
//  3. In each damaged keyspace it mends the sessions, the transactions and the restore, and has the
//     machine mend its own rows. A machine that is no loss.Mender loses the whole keyspace.
//
// The caller then executes the later slots, in which the operations of those keyspaces pass through
// their loss.Mended (mendreplay.go), and calls Finish. The roots of such a state match no signed one.
//
// For example, one block had a keyspace's usage row, a session and its first ten keys. The usage row is
// counted anew, the session gets a record with which its later requests run and then expires, and the keys are listed.
type Mending struct {
	// Rebuilt says that the control state has rows of the directory's copy that no digest has confirmed.
	Rebuilt bool

	x      *Executor
	mender loss.Mender // may be nil
	damage loss.Damage // by the engine's keys
	save   func()

	agenda    map[wire.Digest]agenda // what the due index said of each keyspace
	keyspaces map[wire.Digest]*mendedKeyspace
	items     []loss.Item // of no one keyspace

	split       heldSplit
	tasksDone   uint64 // in the saved state
	restoreLost bool   // rows of a staged restore may be lost
	err         error  // see Err
}

// agenda is a keyspace's entries in the due index.
type agenda struct {
	name     []byte
	urgent   bool // it is being deleted, or has a large delete to finish
	open     bool // it has open transactions
	enlisted bool // in a staged restore
	entries  [][]byte
}

// mendedKeyspace is a keyspace that has lost rows.
type mendedKeyspace struct {
	of       *Mending
	name     []byte      // empty if it is lost
	machine  loss.Mended // nil if the whole keyspace is given up
	sessions sessionLoss
	notes    []string

	altered    bool // its machine's rows differ from those of the old group
	ledgerLost bool
	restore    control.RestoreState // in the saved state
}

// Mend begins a Mending. c is the newest certified copy of the directory. save stores what is written
// so far, as the state of the same slot. The error is group.ErrControlLost, or that of Err.
func (x *Executor) Mend(d loss.Damage, mender loss.Mender, c *directory.Copy, save func()) (*Mending, error) {
	m := &Mending{x: x, mender: mender, damage: d, save: save, agenda: map[wire.Digest]agenda{}, keyspaces: map[wire.Digest]*mendedKeyspace{}}
	t := x.track()
	m.guess(t, c)
	if err := m.mendControl(t, c); err != nil {
		return nil, err
	}
	x.state.Replace(x.state.Record)
	m.readAgenda(t)
	m.readTask(t)
	for _, hash := range m.damagedKeyspaces(t) {
		m.mendKeyspace(t, hash, m.pauser(t))
	}
	m.mendDueIndex(t)
	m.commit(t)
	x.mending = m
	m.review(x.track(), nil)
	return m, m.err
}

func (m *Mending) commit(t *tracked) {
	m.x.saveUsage(t)
	m.save()
	m.x.state.Replace(m.x.state.Record)
}

// pauser returns a loss.Keyspace.Pause that bounds the memory of the writes.
func (m *Mending) pauser(t *tracked) func() {
	return func() {
		if t.written() >= fillBytes {
			t.changed, t.values = 0, 0
			m.save()
		}
	}
}

// part returns one part of a keyspace with its damage.
func (m *Mending) part(t *tracked, hash wire.Digest, part byte, pause func()) *loss.Keyspace {
	return &loss.Keyspace{Rows: t.scopeOf(hash, part), Damage: m.damage.Within(prefixOf(hash, part)), Time: m.x.state.Time, Pause: pause}
}

// guess restores the lost rows that other rows, or the directory's copy, give away.
func (m *Mending) guess(t *tracked, c *directory.Copy) {
	wanted, values := map[wire.Digest]bool{}, map[wire.Digest][]byte{}
	for _, r := range m.damage.Rows {
		wanted[r.Digest] = true
	}
	try := func(value []byte) {
		if digest := sha256.Sum256(value); wanted[digest] {
			values[digest] = bytes.Clone(value)
		}
	}
	if !m.damage.Within(prefixOf(internalHashes[1], partMachine)).Empty() {
		group.Guess(c, try)
	}
	if m.mender != nil {
		m.x.eachOffline(t, m.save, func(hash wire.Digest) { m.mender.Guess(t.scopeOf(hash, partMachine), try) })
	}
	m.damage.Rows = slices.DeleteFunc(m.damage.Rows, func(r loss.Row) bool {
		value, found := values[r.Digest]
		if found {
			m.x.env(t).All.Set(r.Key[1:], value)
		}
		return found
	})
}

func (m *Mending) mendControl(t *tracked, c *directory.Copy) (err error) {
	k, g := m.part(t, internalHashes[1], partMachine, func() {}), m.x.state
	if k.Damage.Empty() {
		return nil
	} else if !m.x.hasControl() {
		return group.ErrControlLost
	}
	what := "some of the group's own records, such as its history of events"
	if g.summary, m.Rebuilt, err = group.Mend(m.x.env(t), k, g.summary, c); m.Rebuilt {
		what = fmt.Sprintf("some of the group's own records, for which version %d of the cluster directory was used", c.Version)
	}
	m.items = append(m.items, loss.Item{Kind: loss.Other, Name: what})
	return err
}

func (m *Mending) readAgenda(t *tracked) {
	t.scope(nil, partMachine).Scan([]byte{rowDueAt}, nil, func(key, _ []byte) bool {
		name := bytes.Clone(key[indexHead:])
		a := m.agenda[sha256.Sum256(name)]
		a.name, a.entries = name, append(a.entries, bytes.Clone(key))
		a.urgent = a.urgent || key[0] == rowDueAt && bytes.Compare(key, indexKey(rowDueAt, m.x.state.Time/2, nil)) < 0 // long before any deadline
		a.open, a.enlisted = a.open || key[0] == rowLedgerOpen, a.enlisted || key[0] == rowEnlisted
		m.agenda[sha256.Sum256(name)] = a
		return true
	})
}

// dropEntries deletes a keyspace's entries in some indexes.
func (m *Mending) dropEntries(t *tracked, hash wire.Digest, indexes ...byte) {
	for _, key := range m.agenda[hash].entries {
		if slices.Contains(indexes, key[0]) {
			t.scope(nil, partMachine).Delete(key)
		}
	}
}

// damagedKeyspaces returns the hashes of those that have lost rows, ascending. It notes the spans that may hide others.
func (m *Mending) damagedKeyspaces(t *tracked) (hashes []wire.Digest) {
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
	if key[0] > spacePartition {
		return bytes.Repeat([]byte{0xff}, sha256.Size)
	}
	return slices.Concat(key[1:], make([]byte, sha256.Size))
}

func (m *Mending) mendKeyspace(t *tracked, hash wire.Digest, pause func()) *mendedKeyspace {
	own, data := m.part(t, hash, partSessions, pause), m.part(t, hash, partMachine, pause)
	k := &mendedKeyspace{of: m, sessions: mendSessions(own)}
	if m.keyspaces[hash] = k; isInternal(hash) {
		return k
	}
	u, a, indexLost := t.readUsage(hash), m.agenda[hash], m.damage.Within(prefixOf(internalHashes[0], partMachine)).Hides(nil, nil)
	usageLost := own.Damage.Lacks(usageKey)
	data.Busy = a.urgent || indexLost
	data.Void = usageLost && data.Busy // it may be half deleted
	data.Restoring = usageLost && own.Damage.Lacks(restoreKey)
	if k.restore = t.restoreState(hash); usageLost {
		u.name, u.unborn = a.name, m.split.progress.builds(a.name)
		u.deleting, u.enlisted = u.unborn || k.restore.Unfinished(), a.enlisted
	}
	k.name, k.altered = u.name, data.Void || !data.Damage.Empty()
	m.mendRestore(t, k, u, own)
	if k.ledgerLost = twophase.Damaged(own); k.ledgerLost {
		if a.open || indexLost && twophase.MayBeOpen(own) {
			m.refuse(k.name, "has lost the records of unfinished transactions across keyspaces")
		}
		twophase.Delete(own)
		m.dropEntries(t, hash, rowLedgerDue, rowLedgerOpen)
	}
	u.transacts = !k.ledgerLost && (u.transacts || usageLost && twophase.Exists(own.Rows))
	if t.has(protocol.Metering) {
		saveUndamagedUsage(t, u, data.Damage)
	}

	if u.unborn { // its split is held, and then begins again
		k.machine = &untouched{}
	} else if m.mender != nil {
		k.machine = m.mender.Mend(data)
	} else if k.altered {
		data.Clear(nil, nil)
	} else {
		k.machine = &untouched{}
	}
	k.altered = k.altered || data.Void
	return k
}

// mendRestore deletes the pages of a staged restore if some are lost. It refuses if the loss has hit a restore that may replace the keyspace.
func (m *Mending) mendRestore(t *tracked, k *mendedKeyspace, u *usage, own *loss.Keyspace) {
	_, staged := own.Rows.Get([]byte{rowStaging})
	lost := len(own.Damage.Between([]byte{rowStaging}, nil)) > 0 || own.Damage.Hides([]byte{rowStaging}, nil) && (staged || u.enlisted)
	if lost && u.enlisted || k.restore.Unfinished() && (k.altered || own.Damage.Lacks(continuedKey)) || u.deleting && !u.unborn && own.Damage.Lacks(restoreKey) {
		m.refuse(k.name, beingRestored)
	}
	if lost {
		own.Clear([]byte{rowStaging}, nil)
		m.dropEntries(t, u.hash, rowUploading, rowEnlisted)
		k.notes = append(k.notes, "the pages that were uploaded to restore it")
	}
	m.restoreLost = m.restoreLost || own.Damage.Touches([]byte{rowStaging}, nil)
}

// saveUndamagedUsage keeps the size that a keyspace had, so that its quota admits no write that it has refused. Finish counts again.
func saveUndamagedUsage(t *tracked, u *usage, d loss.Damage) {
	if !u.counted {
		recount(t, u)
		for _, r := range d.Rows {
			u.bytes += int64(len(r.Key) + r.Length)
		}
	}
	if len(u.name) == 0 && u.hash == sha256.Sum256([]byte(defaultKeyspace)) {
		u.name = []byte(defaultKeyspace)
	}
	t.scopeOf(u.hash, partSessions).Set(usageKey, u.encode())
}

func recount(t *tracked, u *usage) {
	for u.bytes, u.counted, u.cursor = 0, false, nil; !u.counted; {
		u.count(t)
	}
}

// defaultKeyspace is the only name that can be guessed from its hash.
const defaultKeyspace = "default"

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

// mendDueIndex enters the mended keyspaces in the due index again, or all if it is damaged itself.
func (m *Mending) mendDueIndex(t *tracked) {
	hashes := m.mendedHashes()
	if index := m.part(t, internalHashes[0], partMachine, func() {}); !index.Damage.Empty() {
		index.Clear([]byte{rowDueOf}, []byte{rowDueAt + 1})
		hashes = nil
		m.x.eachOffline(m.x.track(), m.save, func(hash wire.Digest) { hashes = append(hashes, hash) })
	}
	for _, hash := range hashes {
		if name := m.nameOf(t, hash); len(name) > 0 {
			m.noteDue(name)
		}
	}
}

func (m *Mending) noteDue(keyspace []byte) {
	t := m.x.track()
	t.control = m.x.Control() // it tells whether a restore has closed the keyspace
	m.x.noteDue(t, [][]byte{keyspace})
}

func (m *Mending) nameOf(t *tracked, hash wire.Digest) []byte {
	if name := t.readUsage(hash).name; len(name) > 0 {
		return name
	}
	return m.agenda[hash].name
}

// Finish follows the last slot, and returns what is lost, by keyspace.
func (m *Mending) Finish() (items []loss.Item) {
	x, t := m.x, m.x.track()
	x.mending = nil
	for _, hash := range m.mendedHashes() {
		k := m.keyspaces[hash]
		ended := k.sessions.end(x, t.scopeOf(hash, partSessions))
		if isInternal(hash) {
			continue
		}
		own, name := m.finishKeyspace(t, hash, k), m.nameOf(t, hash)
		if ended {
			own = append(own, loss.Item{Kind: loss.Other, Name: "some sessions of its clients, which have expired"})
		}
		if len(name) > 0 {
			x.saveUsage(t)
			m.noteDue(name)
		} else if t.has(protocol.Metering) && !t.scopeOf(hash, partMachine).empty() {
			own = append(own, loss.Item{Kind: loss.Other, Name: "its name, which `tagma keyspace ls` shows again after the next write to it"})
		}
		for _, item := range own {
			item.Keyspace, item.Hash = string(name), hash
			items = append(items, item)
		}
	}
	x.dropSplit(t)
	m.commit(t)
	slices.SortStableFunc(items, func(a, b loss.Item) int { return cmp.Compare(a.Keyspace, b.Keyspace) })
	return append(items, m.items...)
}

func (m *Mending) finishKeyspace(t *tracked, hash wire.Digest, k *mendedKeyspace) (items []loss.Item) {
	rows := t.scopeOf(hash, partMachine)
	if t.has(protocol.Metering) {
		rows.usage = t.usageOf(hash)
	}
	if k.machine == nil {
		items = []loss.Item{{Kind: loss.Other, Name: "all its data, because its state machine cannot do without single rows"}}
	} else if rows.usage == nil || !rows.usage.deleting { // else its data was on its way out
		items = k.machine.Finish(rows)
	}
	if u := rows.usage; u != nil && k.altered && u.bytes != 0 { // the head of a deleted keyspace does not count
		recount(t, u)
	}
	for _, note := range k.notes {
		items = append(items, loss.Item{Kind: loss.Other, Name: note})
	}
	return items
}
