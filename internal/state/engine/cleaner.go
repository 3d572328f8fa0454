package engine

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// cleaner returns the disk space of tree nodes that checkpoints have replaced.
//
// Segments are append-only, and under random writes each keeps a few live nodes for a long time. Finding and
// copying those takes time in proportion to the store, for which no checkpoint may wait. So a cleaning is a
// cycle of steps. Each checkpoint takes one, which reads and copies about as much as its own changes did.
//
//  1. Counting: the cleaner adds up the live bytes of each segment, in the trees as they were when the cycle began.
//  2. It chooses the emptiest segments as victims, until the remaining garbage is tolerable.
//  3. Copying: it passes over the newest trees in key order, and copies the nodes out of the victims.
//  4. It reports the victims as unused. All later trees derive from these, so none uses them again.
//
// For example, trees of 3 GB have 100 MB of inner nodes, and a checkpoint replaces 80 MB. Counting then takes
// two checkpoints, and copying 150 MB out of 1 GB of victims takes three more.
//
// No part of a cycle is stored, so there are no counters to keep right across crashes and releases.
// A restart begins a new cycle, which need not copy again what the last one had copied.
type cleaner struct {
	backend    rowstore.Backend
	minSegment int64
	minStep    int64 // bytes that a step may read and copy after the smallest checkpoint

	due      int64           // bytes of churn until the next cycle
	imported int64           // bytes that imports have appended since the last cycle ended
	awaited  bool            // the next import waits for the end of a cycle
	thorough bool            // a defragmentation waits for the end of a cycle
	tight    bool            // the last count found the disk short of room, so there is more to copy
	reported map[uint32]bool // unused segments that may still exist
	cycle    *cycle          // nil between cycles
}

// cycle is one cleaning. It is counting while victims is nil.
type cycle struct {
	census  packed.Census
	garbage map[uint32]int64 // by segment: its size when the cycle began, less the live bytes found so far

	victims map[uint32]bool
	spare   int64  // bytes that the disk had for copies when they were chosen
	tree    uint16 // the partition that is being copied, or at last ChangesTree
	pass    packed.Relocation
}

const (
	// cycleShare is the part of the trees that is written or replaced between the starts of two cycles.
	// Inner nodes are about 1/30 of a tree, so reading them twice costs little beside that.
	cycleShare = 2
	// A segment is always a victim if at most one part in cheapShare of it is live.
	cheapShare = 16
	// A disk has room while it could take roomFactor more copies of the trees. Garbage may then be as large
	// as the trees, at which random writes have about a fifth of their nodes copied. Otherwise it may be one
	// part in tightShare of them, which copies each node once or twice.
	roomFactor = 2
	tightShare = 3
	// thoroughSteps is how much longer the steps of a defragmentation are, because somebody waits for it.
	thoroughSteps = 8
)

// wantsStep reports whether the cleaner has work left, even if nothing more is written.
func (c *cleaner) wantsStep() bool { return c.cycle != nil || c.due < 0 }

// restart abandons the cycle, and has the next step begin another.
func (c *cleaner) restart() { c.cycle, c.due = nil, -1 }

// force starts a cycle that covers the newest segments too, and leaves little garbage.
func (c *cleaner) force() {
	c.restart()
	c.thorough = true
	c.backend.StartSegment()
}

// step follows the edits of a checkpoint. It returns the segments that the trees have stopped using.
func (c *cleaner) step(t *trees, editor *packed.Editor) (unused []uint32) {
	budget := max(editor.Churn/2, c.minStep) // churn counts a node when it is written and when it is replaced
	if c.tight {
		budget = max(budget, editor.Churn)
	}
	if c.thorough {
		budget = max(budget, thoroughSteps*c.minStep)
	}
	c.due -= editor.Churn
	defer func() { editor.Churn = 0 }()
	if !c.wantsStep() || editor.Err != nil {
		return nil
	}
	if c.cycle == nil {
		c.begin(t)
	}
	cy := c.cycle
	if cy.victims == nil {
		editor.Err = cy.census.Step(c.backend, &budget, func(a rowstore.Address) { cy.garbage[a.Segment] -= int64(a.Size) })
		if editor.Err != nil || !cy.census.Complete() {
			return nil
		}
		unused = c.choose()
	}
	if c.spareBytes() < cy.spare/4 {
		c.restart() // something else is filling the disk, so the victims may no longer fit
	} else if len(cy.victims) == 0 || cy.copyOut(t, editor, budget) {
		unused = append(unused, slices.Sorted(maps.Keys(cy.victims))...)
		c.cycle, c.thorough, c.imported, c.awaited = nil, false, 0, false
	}
	for _, number := range unused {
		c.reported[number] = true
	}
	return unused
}

func (c *cleaner) begin(t *trees) {
	c.cycle, c.due = &cycle{garbage: map[uint32]int64{}}, 0
	for _, root := range t.roots() {
		c.cycle.census.Add(*root)
	}
	reported := map[uint32]bool{}
	for _, s := range c.backend.Segments() {
		c.cycle.garbage[s.Number], reported[s.Number] = int64(s.Size), c.reported[s.Number]
	}
	c.reported = reported
}

// choose sets the victims, and returns the segments that need no copying. What was appended during the count is live.
func (c *cleaner) choose() (unused []uint32) {
	cy, spare := c.cycle, c.spareBytes()
	live := func(s rowstore.Segment) int64 { return int64(s.Size) - cy.garbage[s.Number] }
	var total, garbage int64
	candidates := slices.DeleteFunc(c.backend.Segments(), func(s rowstore.Segment) bool {
		total += live(s)
		return c.reported[s.Number] || (s.Open && cy.garbage[s.Number] <= c.minSegment)
	})
	for _, s := range candidates {
		garbage += cy.garbage[s.Number]
	}
	slices.SortStableFunc(candidates, func(x, y rowstore.Segment) int {
		return cmp.Compare(live(x)*int64(max(y.Size, 1)), live(y)*int64(max(x.Size, 1)))
	})
	tolerated, interval := total, total/cycleShare
	c.tight = spare/roomFactor < total
	if c.thorough || c.tight {
		tolerated, interval = total/tightShare, min(interval/2, spare)
	}
	c.due += max(interval, 2*c.minSegment)
	cy.victims, cy.spare = map[uint32]bool{}, spare
	open := false
	for _, s := range candidates {
		if live(s) > int64(s.Size)/cheapShare && garbage <= tolerated {
			break
		}
		if live(s) > spare {
			continue // its copy could fill the disk
		}
		garbage, spare, open = garbage-cy.garbage[s.Number], spare-live(s), open || s.Open
		if live(s) == 0 {
			unused = append(unused, s.Number)
		} else {
			cy.victims[s.Number] = true
		}
	}
	if open {
		c.backend.StartSegment()
	}
	return unused
}

// copyOut continues the pass over the trees, and reports whether it is complete.
func (cy *cycle) copyOut(t *trees, editor *packed.Editor, budget int64) bool {
	cy.pass.Empties = func(segment uint32) bool { return cy.victims[segment] }
	t.partitions = slices.Clone(t.partitions) // older versions share it
	for cy.pass.Budget = budget; cy.pass.Budget > 0; {
		name, root := uint16(ChangesTree), &t.changes
		if i, _ := t.partitions.search(cy.tree); i < len(t.partitions) {
			name, root = t.partitions[i].number, &t.partitions[i].tree
		}
		if name != cy.tree {
			cy.tree, cy.pass.Next = name, nil
		}
		*root = editor.Relocate(*root, &cy.pass)
		switch {
		case cy.pass.Next != nil:
		case name == ChangesTree:
			return true
		default:
			cy.tree++
		}
	}
	return false
}

// spareBytes returns how many live bytes the disk has space to copy.
func (c *cleaner) spareBytes() int64 {
	if disk, ok := c.backend.(rowstore.Bounded); ok {
		if spare, known := disk.SpareBytes(); known {
			return spare
		}
	}
	return 1<<63 - 1
}
