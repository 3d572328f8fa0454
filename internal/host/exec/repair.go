package exec

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// Repair makes the rows that this package keeps beside the machine's agree again, after some are lost: the
// sessions, usage rows, ledgers and restores of keyspaces, and the due index. It knows their formats and says
// what it has found. Package offline decides what that means for the data, and whether the state may be used.
type Repair struct {
	// These describe the saved state.
	Split       SplitProgress
	SplitLost   bool // a split is running, and the row with its progress may be lost
	RestoreLost bool // likewise for a staged restore

	x        *Executor
	damage   loss.Damage // by the engine's keys
	split    splitting
	agenda   map[wire.Digest]agenda      // what the due index said of each keyspace
	sessions map[wire.Digest]sessionLoss // of each repaired keyspace
}

// agenda is a keyspace's entries in the due index.
type agenda struct {
	name     []byte
	urgent   bool // it is being deleted, or has a large delete to finish
	open     bool // it has open transactions
	enlisted bool // in a staged restore
	entries  [][]byte
}

// Repaired is what Repair.Keyspace has found. Of the group's own keyspaces, it only says that they are Internal.
type Repaired struct {
	Internal bool
	Name     []byte               // empty if it is lost
	Data     *loss.Keyspace       // the machine's rows, which the caller must mend
	Restore  control.RestoreState // of a delete-first restore
	Unborn   bool                 // it is the unfinished copy of a shard

	SessionsHidden bool // rows of sessions are lost, and nothing says of which
	LedgerLost     bool // its ledger is deleted
	PartsLost      bool // that ledger may have had unfinished transactions
	StagingLost    bool // rows of a staged restore may be lost
	PagesDeleted   bool // so the other pages of that restore are deleted
	RestoreHit     bool // the loss has hit a restore that may replace the keyspace
}

// Repair begins one. The control state must be whole.
func (e Editor) Repair(d loss.Damage) *Repair {
	r := &Repair{x: e.x, damage: d, agenda: map[wire.Digest]agenda{}, sessions: map[wire.Digest]sessionLoss{}}
	r.readAgenda(e.t)
	k := r.part(e.t, internalHashes[1], partMachine, nil)
	if raw, ok := k.Rows.Get(splitKey); ok {
		codec.MustDecode(bytes.Clone(raw), &r.split)
	}
	r.Split = r.split.progress()
	if s := r.x.Control(); s != nil {
		_, _, splits := s.Split()
		_, restores := s.Restore()
		r.SplitLost, r.RestoreLost = splits && k.Damage.Lacks(splitKey), restores && k.Damage.Lacks(restoreTaskKey)
	}
	return r
}

// part returns one part of a keyspace with its damage.
func (r *Repair) part(t *tracked, hash wire.Digest, part byte, pause func()) *loss.Keyspace {
	damage := r.damage.Within(prefixOf(hash, part))
	return &loss.Keyspace{Rows: t.scopeOf(hash, part), Damage: damage, Time: r.x.state.Time, Pause: pause}
}

func (r *Repair) readAgenda(t *tracked) {
	early := indexKey(rowDueAt, r.x.state.Time/2, nil) // long before any deadline
	t.scope(nil, partMachine).Scan([]byte{rowDueAt}, nil, func(key, _ []byte) bool {
		name := bytes.Clone(key[indexHead:])
		a := r.agenda[sha256.Sum256(name)]
		a.name, a.entries = name, append(a.entries, bytes.Clone(key))
		a.urgent = a.urgent || key[0] == rowDueAt && bytes.Compare(key, early) < 0
		a.open, a.enlisted = a.open || key[0] == rowLedgerOpen, a.enlisted || key[0] == rowEnlisted
		r.agenda[sha256.Sum256(name)] = a
		return true
	})
}

// dropEntries deletes a keyspace's entries in some indexes.
func (r *Repair) dropEntries(t *tracked, hash wire.Digest, indexes ...byte) {
	for _, key := range r.agenda[hash].entries {
		if slices.Contains(indexes, key[0]) {
			t.scope(nil, partMachine).Delete(key)
		}
	}
}

// Hides reports whether a keyspace may have had rows in a lost span.
func (r *Repair) Hides(hash wire.Digest) bool {
	return r.damage.Hides(prefixOf(hash, partSessions), prefixOf(hash, partMachine+1))
}

// Keyspace repairs one, apart from the machine's rows. pause is a loss.Keyspace.Pause.
func (r *Repair) Keyspace(e Editor, hash wire.Digest, pause func()) Repaired {
	t := e.t
	own, data := r.part(t, hash, partSessions, pause), r.part(t, hash, partMachine, pause)
	if r.sessions[hash] = mendSessions(own); isInternal(hash) {
		return Repaired{Internal: true}
	}
	k := Repaired{Data: data, Restore: t.restoreState(hash), SessionsHidden: r.sessions[hash].hidden}
	u, a := t.readUsage(hash), r.agenda[hash]
	indexLost := r.damage.Within(prefixOf(internalHashes[0], partMachine)).Hides(nil, nil)
	usageLost := own.Damage.Lacks(usageKey)
	data.Busy = a.urgent || indexLost
	data.Void = usageLost && data.Busy // it may be half deleted
	data.Restoring = usageLost && own.Damage.Lacks(restoreKey)
	if usageLost {
		u.name, u.unborn = a.name, r.split.builds(a.name)
		u.deleting, u.enlisted = u.unborn || k.Restore.Unfinished(), a.enlisted
	}
	k.Name, k.Unborn = u.name, u.unborn
	r.mendRestore(t, &k, u, own)
	if k.LedgerLost = twophase.Damaged(own); k.LedgerLost {
		k.PartsLost = a.open || indexLost && twophase.MayBeOpen(own)
		twophase.Delete(own)
		r.dropEntries(t, hash, rowLedgerDue, rowLedgerOpen)
	}
	u.transacts = !k.LedgerLost && (u.transacts || usageLost && twophase.Exists(own.Rows))
	if t.has(protocol.Metering) {
		saveUndamagedUsage(t, u, data.Damage)
	}
	return k
}

// mendRestore deletes the pages of a staged restore if some are lost.
func (r *Repair) mendRestore(t *tracked, k *Repaired, u *usage, own *loss.Keyspace) {
	from, altered := []byte{rowStaging}, k.Data.Void || !k.Data.Damage.Empty()
	_, staged := own.Rows.Get(from)
	k.StagingLost = own.Damage.Touches(from, nil)
	k.PagesDeleted = len(own.Damage.Between(from, nil)) > 0 || own.Damage.Hides(from, nil) && (staged || u.enlisted)
	k.RestoreHit = k.PagesDeleted && u.enlisted ||
		k.Restore.Unfinished() && (altered || own.Damage.Lacks(continuedKey)) ||
		u.deleting && !u.unborn && own.Damage.Lacks(restoreKey)
	if k.PagesDeleted {
		own.Clear(from, nil)
		r.dropEntries(t, u.hash, rowUploading, rowEnlisted)
	}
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

// DueIndex enters the repaired keyspaces in the due index again, or all if it is damaged itself.
func (r *Repair) DueIndex(e Editor, repaired []wire.Digest) {
	if index := r.part(e.t, internalHashes[0], partMachine, func() {}); !index.Damage.Empty() {
		index.Clear([]byte{rowDueOf}, []byte{rowDueAt + 1})
		repaired = nil
		e.EachKeyspace(func(hash wire.Digest) { repaired = append(repaired, hash) })
	}
	for _, hash := range repaired {
		if name := r.nameOf(e.t, hash); len(name) > 0 {
			r.noteDue(name)
		}
	}
}

func (r *Repair) noteDue(keyspace []byte) {
	t := r.x.track()
	t.control = r.x.Control() // it tells whether a restore has closed the keyspace
	r.x.noteDue(t, [][]byte{keyspace})
}

func (r *Repair) nameOf(t *tracked, hash wire.Digest) []byte {
	if name := t.readUsage(hash).name; len(name) > 0 {
		return name
	}
	return r.agenda[hash].name
}

// Finished is what Repair.Finish has found.
type Finished struct {
	Name          []byte // empty if it is lost
	NameMissed    bool   // and the keyspace has data, so that a list of keyspaces would have shown it
	SessionsEnded bool
}

// Finish ends the repair of a keyspace after the last slot. It calls finish with the machine's rows, unless
// those are being deleted or are the group's own. altered says that they differ from those of the old group.
func (r *Repair) Finish(e Editor, hash wire.Digest, altered bool, finish func(machine.Rows)) (f Finished) {
	t := e.t
	ended := r.sessions[hash].end(r.x, t.scopeOf(hash, partSessions))
	if isInternal(hash) {
		return f
	}
	rows := t.scopeOf(hash, partMachine)
	if t.has(protocol.Metering) {
		rows.usage = t.usageOf(hash)
	}
	if rows.usage == nil || !rows.usage.deleting {
		finish(rows)
	}
	if u := rows.usage; u != nil && altered && u.bytes != 0 { // the head of a deleted keyspace does not count
		recount(t, u)
	}
	f = Finished{Name: r.nameOf(t, hash), SessionsEnded: ended}
	r.x.saveUsage(t)
	if len(f.Name) > 0 {
		r.noteDue(f.Name)
	} else {
		f.NameMissed = t.has(protocol.Metering) && !rows.empty()
	}
	return f
}
