package sim

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// damagedStores names the fault in Options.Faults at which all replicas lose power, and each finds
// rows and tree nodes missing or wrong, as storage.Salvage leaves them. They stay correct.
const damagedStores = "damaged stores"

// The rows of a modelled store that are not replicated; see package engine.
const (
	spaceRecord, spaceRoots, spaceNodes = 0, 4, 9
	nodeKeyBytes                        = 17
)

// storedItem identifies a row by its key and value, or a leaf by its content and its store's slot.
type storedItem struct {
	key, value string
	slot       uint64
}

// damageLast ends the faults of a run that asks for damaged stores, and of some unrestricted ones.
func (w *World) damageLast() {
	o := &w.o
	unrestricted := w.plan.zone.how == "" && !w.plan.calm && !o.Crash && len(o.Faults)+len(o.Periods) == 0 && o.Outage == nil && o.load == nil
	asked := slices.Contains(w.plan.kinds, faultDamage)
	if !asked && !unrestricted {
		return
	}
	if c := w.source.of("last damage"); asked || c.Chance(1, 4) {
		w.damageAll(c)
	}
}

// damageAll damages every store. One correct replica and the faulty ones may lose anything. The
// others lose only items of which one of them keeps a copy.
func (w *World) damageAll(c *Chooser) {
	incomplete := func(n *node) bool { return n.correct() && (n.partial || n.host == nil) }
	if w.plan.pebble || w.plan.n < 4 || w.renewal != nil || slices.ContainsFunc(w.nodes, incomplete) {
		return
	}
	w.mark("fault: " + damagedStores)
	unlucky := w.nodes[c.Choose(len(w.nodes))]
	holders := map[storedItem][]*node{}
	for _, n := range w.nodes {
		if n.host != nil && (mayRevertToDamage(n.rows) || c.Chance(3, 4)) {
			n.cut(false) // otherwise the store may go back to an older slot than the others
		}
		w.crash(n, true, micros(c.Scale(1, 200))*millisecond)
		eachItem(n.rows, func(_ []byte, item storedItem) {
			if n.correct() && n != unlucky {
				holders[item] = append(holders[item], n)
			}
		})
	}
	keepers, rarity := map[storedItem]*node{}, c.Scale(1, 16)
	for _, n := range w.nodes {
		damageStore(c, n.rows, func(key []byte, item storedItem) bool {
			if !n.correct() || n == unlucky {
				return c.Chance(1, 2*rarity)
			}
			if keepers[item] == nil {
				keepers[item] = holders[item][c.Choose(len(holders[item]))]
			}
			shared := key[0] == engine.SpaceRows || key[0] == spaceNodes && item.value[0] == 0 // a leaf holds no address
			return shared && keepers[item] != n && c.Chance(1, rarity)
		})
	}
}

// mayRevertToDamage reports whether a crash can undo the repair of a modelled store.
func mayRevertToDamage(rows storage.Store) bool {
	return engine.Damaged(rows.(*storage.MemRows).Crash(func(int) int { return 0 }))
}

// eachItem visits the replicated rows, the tree nodes, the group's record and the tree roots.
func eachItem(rows storage.Store, visit func(key []byte, item storedItem)) {
	rows.Snapshot().Scan(nil, nil, func(key, value []byte) bool {
		switch {
		case key[0] == spaceNodes && len(key) == nodeKeyBytes:
			visit(key, storedItem{value: string(value), slot: rows.Applied()})
		case key[0] == engine.SpaceRows || key[0] == spaceRecord || key[0] == spaceRoots:
			visit(key, storedItem{key: string(key), value: string(value)})
		}
		return true
	})
}

// damageStore deletes or changes the items that it hits, and brings back some rows that do not exist.
func damageStore(c *Chooser, rows storage.Store, hits func(key []byte, item storedItem) bool) {
	eachItem(rows, func(key []byte, item storedItem) {
		if !hits(key, item) {
			return
		}
		rows.Delete(key)
		if value := []byte(item.value); len(value) > 0 && key[0] != spaceRecord && key[0] != spaceRoots && c.Chance(1, 2) {
			value[c.Choose(len(value))] ^= 1 << c.Choose(8)
			rows.Set(key, value)
		}
		if key[0] == engine.SpaceRows && c.Chance(1, 4) {
			rows.Set(append(bytes.Clone(key), "deleted long ago"...), nil)
		}
	})
	rows.Set([]byte(rowstore.DamageKey), nil)
	rows.Commit(rows.Applied())
	_, _ = rows.Flush() // memory does not fail
}

// extendDamage makes the fault last until the replica's store is complete. Until then it admits
// no request, so its group is right to replace it as the primary. The bound on healing still holds.
func (n *node) extendDamage() {
	if n.correct() && n.host != nil && n.host.Plane().Damage() != "" {
		n.w.timelyAt = n.w.now + aftermath
	}
}

// markRepair notes how a correct replica has left the damage to its store behind.
func (n *node) markRepair(how engine.Transition) {
	if n.host == nil || !n.correct() || how == engine.Executed {
		return
	}
	if s := n.host.Transfers(); how == engine.Invalidated && n.host.Plane().Damage() != "" {
		n.w.mark("damaged store: replaced by a transfer")
	} else if s.Started == 0 && s.Nodes > 0 && s.Rows > 0 {
		n.w.mark("damaged store: nodes and rows repaired")
	}
}
