package host

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/merkle"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// fetchRows searches for rows that differ, asks for them, and reports whether
// all are as they should be.
func (t *transfer) fetchRows() bool {
	if t.reader == nil && !t.search.over && len(t.missing) < rowWindow && t.h.now >= t.rested {
		t.searchOn()
	}
	for len(t.missing) > 0 {
		if t.pick() < 0 {
			return false
		}
		a, items, size := &ask{part: pbft.StateRows}, []pbft.StateItem(nil), 0
		for _, row := range t.missing {
			if size += len(row.Key) + int(min(row.Length, askSize)); len(items) == pbft.MaxStateItems || len(items) > 0 && size > askSize {
				break
			}
			a.rows, items = append(a.rows, row), append(items, pbft.StateItem{Key: row.Key})
		}
		t.ask(a, items)
		t.missing = t.missing[len(items):]
	}
	return t.reader == nil && t.search.over && len(t.asks) == 0
}

// miss adds rows to those to ask for, which are in the order in which they are served.
func (t *transfer) miss(rows []merkle.Row) {
	if len(rows) > 0 {
		t.missing = append(t.missing, rows...)
		slices.SortFunc(t.missing, func(a, b merkle.Row) int { return bytes.Compare(a.Key, b.Key) })
	}
}

// searchOn takes the search a step further: what should not be here goes, what
// is not here or differs is missing.
func (t *transfer) searchOn() {
	var f found
	t.run(func() error { f = t.search.step(t.reader); return f.err }, func() {
		t.stats.Looked, t.rested = t.search.looked, t.h.now+pbft.Ticks(f.cost/searchRate)
		t.miss(f.missing)
		for _, key := range f.extra {
			t.touch()
			t.h.o.Store.Delete(key)
			t.written += len(key)
		}
	})
}

// run does something beside the host, on a snapshot of what is here, and then
// goes on.
func (t *transfer) run(work func() error, done func()) {
	t.step()
	t.reader = t.h.o.Store.Snapshot()
	var err error
	t.h.jobs.run(func() { err = work() }, func() {
		err = errors.Join(err, t.reader.Close())
		if t.reader = nil; err != nil {
			t.h.jobs.fail(err)
			return
		}
		if t.h.enter() { // this transfer is over
			return
		}
		done()
		t.h.advanceTransfer()
	})
}

// touch makes the record say that the rows are of no one slot.
func (t *transfer) touch() {
	g := &t.h.state
	if !g.partial {
		g.partial, t.h.dueAfter = true, 0
		t.h.o.Store.Set(spaceKey(spaceGroup, t.h.cfg.Group), g.encode())
	}
}

// step makes what was written one step of the store.
func (t *transfer) step() {
	if t.written > 0 {
		t.written = 0
		t.h.o.Store.Commit(t.h.state.seq)
	}
}

func (t *transfer) takeRows(a *ask, items [][]byte) bool {
	for i, value := range items {
		if i >= len(a.rows) || uint64(len(value)) != a.rows[i].Length || sha256.Sum256(value) != a.rows[i].Value {
			t.miss(a.rows[min(i, len(a.rows)):])
			return false
		}
		t.touch()
		t.h.o.Store.Set(a.rows[i].Key, value)
		t.written += len(value)
		t.stats.Rows++
	}
	t.miss(a.rows[len(items):])
	return true
}

// settle finds out which saved nodes the new trees do not need, and installs.
func (t *transfer) settle() {
	var dead []wire.Digest
	t.run(func() (err error) { dead, err = t.search.dead(t.savedNodes); return err }, func() { t.install(dead) })
}

// savedNodes yields the nodes that are saved here, some perhaps that were deleted.
func (t *transfer) savedNodes(yield func(wire.Digest)) error {
	nodes := t.h.trees.keeper.nodes
	if t.strays {
		t.reader.Scan(nodes.key(wire.Digest{}), nodes.key(wire.Digest(bytes.Repeat([]byte{0xff}, 32))), func(key, _ []byte) bool {
			yield(wire.Digest(key[9:]))
			return true
		})
		return nil
	}
	for _, s := range t.h.trees.stale {
		for _, d := range s.nodes {
			yield(d)
		}
	}
	for _, p := range t.h.trees.keeper.saved {
		if err := p.tree.Nodes(yield); err != nil {
			return err
		}
	}
	return nil
}

// install makes the state the one that is here, in one step of the store. The
// core hears of it once it is durable.
func (t *transfer) install(dead []wire.Digest) {
	h, group := t.h, t.h.cfg.Group
	store := h.o.Store
	h.trees.changes = t.search.now
	for _, space := range []byte{spaceJournal, spaceStale} {
		var keys [][]byte
		store.Scan(slotKey(space, group, 0), slotKey(space, group, 1<<64-1), func(key, _ []byte) bool {
			keys = append(keys, bytes.Clone(key))
			return true
		})
		for _, key := range keys {
			store.Delete(key)
		}
	}
	j := journal{mark: t.record.seq, changes: h.trees.changes.sorted()}
	raw := j.encode()
	store.Set(slotKey(spaceJournal, group, j.mark), raw)
	h.trees.stale, h.trees.marks, h.trees.journal, h.trees.forgotten = nil, []uint64{j.mark}, len(raw), 0
	h.trees.discard(t.record.boundary, dead)
	h.trees.setSaved(t.record.boundary, t.head.roots)
	h.state = t.record
	store.Set(spaceKey(spaceGroup, group), h.state.encode())
	store.Delete(spaceKey(spaceFetch, group))
	h.trees.strays = false
	store.Commit(h.state.seq)
	h.trees.keeper.base, h.trees.keeper.saved = t.search.base, t.search.base
	t.done, h.stateSync.needFlush = true, true
}

// dead is the saved nodes that the new trees do not need.
func (s *search) dead(saved func(yield func(wire.Digest)) error) (dead []wire.Digest, err error) {
	live := map[wire.Digest]bool{}
	for _, p := range s.base {
		if err := p.tree.Nodes(func(d wire.Digest) { live[d] = true }); err != nil {
			return nil, err
		}
	}
	err = saved(func(d wire.Digest) {
		if !live[d] {
			dead = append(dead, d)
		}
	})
	return dead, err
}

// NeedsFlush reports whether the rows must become durable soon, and forgets
// it: the driver flushes them and calls Flushed.
func (h *Host) NeedsFlush() bool {
	need := h.stateSync.needFlush
	h.stateSync.needFlush = false
	return need
}

// Flushed says that the rows are durable up to the step of a slot. A state that
// was installed counts once the log says so too (D4).
func (h *Host) Flushed(seq uint64) {
	if h.stateSync.transfer == nil || !h.stateSync.transfer.done || seq != h.state.seq {
		return
	}
	h.stateSync.installedAt = h.barrier.appendOwn(flushedMark(seq))
}

// installed ends the transfer: its state is durable up to a log position.
func (h *Host) installed(position uint64) {
	if h.stateSync.installedAt == 0 || position < h.stateSync.installedAt {
		return
	}
	h.stateSync.end()
	h.stateSync.fetched.Installed++
	h.step(pbft.Installed{Seq: pbft.Seq(h.state.seq), Time: h.state.time, History: h.state.history, Over: h.over()})
	h.closed(h.epochs.closing)
	for _, w := range slices.Clone(h.watchers) {
		h.tellWatchers([][]byte{w.Keyspace})
	}
	h.checkpoint(false, false)
	h.drain()
}
