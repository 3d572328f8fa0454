package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/packed"
)

const (
	// anySlot in a message.StateFetch asks for whatever the peer has stored at each position, with an
	// empty item where it has nothing.
	anySlot = 1 << 62
	// repairIDs is set in the IDs of a repair's fetches, and in none of a transfer.
	repairIDs = 1 << 63

	repairItems     = 256          // in one fetch
	lookupBytes     = 1 << 10      // what the lookup of one item counts for, against the serving rate
	maxRepairPause  = 8 * askTime  // ticks until a peer is asked again
	maxRepairWait   = 60 * askTime // ticks for an answer
	repairHedgeTime = askTime      // ticks until a second peer is asked for an item
)

// repair completes the state that a damaged store has saved.
//
// A transfer needs a peer with a complete checkpoint, and if all stores are damaged there is none.
// They may not even have saved the same slot. But the trees have a digest for every node and row,
// and most of those are equal in neighbouring states. So the replica
//
//  1. walks its trees and then its rows, and lists the items that are unreadable or differ;
//  2. asks one peer after the other for them, which answer even while they repair themselves;
//  3. executes the later slots from its own log; see Host.resume.
//
// For example, replica 0 has saved slot 100 and lacks row a, and the others have saved slot 200
// and lack row b. If neither row was written in between, they exchange them. If a was overwritten,
// the others finish first, and replica 0 has stalled. Only then does it start a transfer, since that
// overwrites rows that may have no other copy. The repair goes on until the transfer has its trees.
//
// Meanwhile the replica votes, executes nothing, and keeps its whole log.
type repair struct {
	at     *endpoint
	into   *engine.Import
	record exec.Record // of the saved state
	log    Recovery
	stats  *TransferStats

	tree                          uint16 // of the missing nodes
	hasTrees, searching, searched bool
	missing                       []*missingItem // first nodes, at most an Import's window; then rows, ascending and below 2 rowWindow
	stalled                       bool           // the peers lack an item

	cfg        *message.Config // of the epoch that peers and the items' sets refer to
	peers      []repairPeer    // by replica
	lastID     uint64
	next       int           // the replica that has the first choice of items
	retryAt    message.Ticks // when peers are asked again for the items that they have lacked
	retryPause message.Ticks
}

// missingItem is a node or a row.
type missingItem struct {
	node packed.Want
	row  packed.Row

	found   bool
	askAt   message.Ticks // until then it waits for an answer
	lacking quorum.Set    // peers that have answered without it
	tried   quorum.Set    // those of them that have done so since the last retry
}

// repairPeer has at most one fetch under way.
type repairPeer struct {
	id    uint64
	items []*missingItem // of that fetch; nil: there is none
	sent  message.Ticks
	wait  message.Ticks // for its answer; it doubles while none comes
}

// silent reports whether the peer has left a fetch unanswered for long.
func (p *repairPeer) silent() bool { return p.items != nil && p.wait > 2*askTime }

func (r *repair) complete() bool { return r.searched && len(r.missing) == 0 }

// yields reports whether a transfer may begin to overwrite rows now, which ends any repair.
func (r *repair) yields() bool { return r == nil || r.stalled && !r.searching }

// advance looks for more damage, and asks for what is missing.
func (r *repair) advance() {
	if r.cfg != r.at.cfg {
		r.cfg, r.peers = r.at.cfg, make([]repairPeer, len(r.at.cfg.Members))
		for _, item := range r.missing {
			item.lacking, item.tried = 0, 0
		}
	}
	if !r.hasTrees {
		r.findNodes()
	}
	if r.hasTrees && !r.searching && !r.searched && len(r.missing) < rowWindow {
		r.searching = true
		r.into.Search(r.foundRows)
	}
	r.retry()
	r.ask()
}

func (r *repair) findNodes() {
	tree, wanted, complete := r.into.Wanted(lookEach)
	r.tree, r.hasTrees = tree, complete
	for _, w := range wanted[min(len(r.missing), len(wanted)):] { // both lists are in the same order
		r.missing = append(r.missing, &missingItem{node: w})
	}
	if complete {
		r.into.BeginRepair()
	}
}

func (r *repair) foundRows(f engine.Found) {
	r.searching, r.searched = false, f.Over
	r.stats.Looked += f.Looked
	for _, row := range f.Missing {
		if item := (&missingItem{row: row}); row.Length > 0 || !r.take(item, nil) {
			r.missing = append(r.missing, item)
		}
	}
}

// retry notes whether the repair has stalled, and now and then lets all peers be asked again: they
// may have repaired an item themselves. Silence alone is no stall, or a liar could lure the
// replicas into a transfer whenever they cannot reach each other.
func (r *repair) retry() {
	var silent quorum.Set
	for id := range r.peers {
		if r.peers[id].silent() {
			silent.Add(id)
		}
	}
	due := r.at.now >= r.retryAt
	r.stalled = false
	for _, item := range r.missing {
		if item.lacking.Len() >= r.cfg.Size().Quorum()-1 && (item.lacking|silent).Len() == len(r.peers)-1 {
			r.stalled = true
		}
		if due {
			item.tried = 0
		}
	}
	if due {
		r.retryPause = flow.Backoff(r.retryPause, askTime, maxRepairPause)
		r.retryAt = r.at.now + r.retryPause
	}
}

// ask sends a fetch to every peer that is free and may have something.
func (r *repair) ask() {
	first := r.next
	for i := range r.peers {
		id := (first + i) % len(r.peers)
		p := &r.peers[id]
		if id == r.at.self || p.items != nil && r.at.now < p.sent+p.wait {
			continue
		}
		items, f := r.choose(id)
		if items == nil {
			continue
		}
		r.lastID++
		f.ID, r.next = r.lastID, id+1
		*p = repairPeer{id: f.ID, items: items, sent: r.at.now, wait: flow.Backoff(p.wait, askTime, maxRepairWait)}
		r.at.outbox.ToReplica(id, f.Frame(r.cfg, r.at.self))
	}
}

// linkUp ends the wait for an answer that a broken link has lost.
func (r *repair) linkUp(peer int) {
	if r != nil && peer >= 0 && peer < len(r.peers) && r.peers[peer].silent() {
		r.peers[peer].wait = 3 * askTime
	}
}

// choose reserves items for a fetch from a peer.
func (r *repair) choose(peer int) (items []*missingItem, f message.StateFetch) {
	f = message.StateFetch{Seq: anySlot, Part: message.StateNodes, Tree: r.tree}
	if r.hasTrees {
		f.Part, f.Tree = message.StateRows, 0
	}
	size := 0
	for _, item := range r.missing {
		if item.tried.Has(peer) || r.at.now < item.askAt {
			continue
		}
		position, length := message.StateItem{Level: item.node.Level, Key: item.node.Lo}, nodeBytes
		if r.hasTrees {
			position, length = message.StateItem{Key: item.row.Key}, int(min(item.row.Length, askSize))
		}
		size += len(position.Key) + length
		if len(items) == repairItems || len(items) > 0 && size > askSize {
			break
		}
		item.askAt = r.at.now + repairHedgeTime
		items, f.Items = append(items, item), append(f.Items, position)
	}
	return items, f
}

// receive takes an answer, and reports whether it was one to this repair. A wrong item accuses
// nobody, because a correct peer may have saved another slot.
func (r *repair) receive(from int, f *wire.Frame, b *message.StateBlob) bool {
	if r == nil || r.cfg != r.at.cfg || r.peers[from].items == nil || r.peers[from].id != b.ID {
		return false
	}
	p := &r.peers[from]
	r.stats.Bytes += uint64(len(f.Raw()))
	for i, item := range p.items {
		item.askAt = 0
		if item.found || i < len(b.Items) && r.take(item, b.Items[i]) {
			continue
		}
		item.lacking.Add(from)                     // or a liar could put off a stall by sending one item at a time
		if len(b.Items) == 0 || i < len(b.Items) { // else the answer was full
			item.tried.Add(from)
		}
	}
	*p, r.next = repairPeer{wait: r.at.now - p.sent}, from+1
	r.missing = slices.DeleteFunc(r.missing, func(item *missingItem) bool { return item.found })
	r.ask()
	return true
}

// take stores raw if it has the item's digest, and reports whether it has.
func (r *repair) take(item *missingItem, raw []byte) bool {
	switch {
	case !r.hasTrees && r.into.TakeNode(item.node.Digest, raw):
		r.stats.Nodes++
	case r.hasTrees && r.into.TakeRows([]packed.Row{item.row}, [][]byte{raw}) == 1:
		r.stats.Rows++
	default:
		return false
	}
	item.found = true
	return true
}

// lost returns the items that every peer has lacked.
func (r *repair) lost() (items []*missingItem) {
	if r == nil || !r.stalled {
		return nil
	}
	for _, item := range r.missing {
		if item.lacking.Len() == len(r.peers)-1 {
			items = append(items, item)
		}
	}
	return items
}

// storedItems answers a fetch of anySlot, and returns what that has cost besides the answer, in bytes.
func storedItems(store engine.Stored, f *message.StateFetch) (items [][]byte, cost int) {
	size := 0
	for _, position := range f.Items[:min(len(f.Items), repairItems)] {
		var item []byte
		if f.Part == message.StateNodes {
			item = store.Node(f.Tree, position.Level, position.Key)
		} else {
			item = store.Row(position.Key)
		}
		size, cost = size+len(item), cost+lookupBytes
		if len(items) > 0 && size > serveBytes {
			return items, cost + len(item)
		}
		items = append(items, item)
	}
	return items, cost
}
