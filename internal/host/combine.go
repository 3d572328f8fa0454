package host

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// Combiner assembles one state from the stores of a stopped group, none of which need have all of it.
//
// It runs the repair of a live replica, as one more member of a made-up group whose other seats
// are those stores. It first asks them all for the head with the wanted root, which leads to a digest for
// every other item. For example, if store 0 lacks row a and store 1 has a wrong row b, it takes a
// from store 1 and b from store 0. Stopped stores do not improve, so an item that all of them lack ends it.
type Combiner struct {
	at     *endpoint
	state  *localState
	namer  changes.Source
	root   wire.Digest
	repair repair // its Import is nil until the head has arrived
	stats  TransferStats
	done   bool

	headless     quorum.Set    // sources that have answered without the head
	askAt, pause message.Ticks // of the fetches of the head
}

// LostError reports items of a state that are intact in none of the stores.
type LostError struct {
	Items string // such as "3 of its rows"
	Names string // of the first and the last; it continues Items, and reveals keys
}

// Error implements error. It leaves out the names.
func (e *LostError) Error() string { return "no store has an intact copy of " + e.Items }

// OpenCombiner starts to write the state with a root to o.Store, and reuses what that has. The sources
// are the replicas of o.Outbox from 0 on; it uses fewer than quorum.MaxN. boot is as for OpenLearner.
func OpenCombiner(o Options, root wire.Digest, sources int, boot uint64) (*Combiner, error) {
	self := min(sources, quorum.MaxN-1)
	cfg := &message.Config{Cluster: o.Config.Cluster, Group: o.Config.Group, Members: make([]auth.PublicKey, self+1)}
	c := &Combiner{at: &endpoint{cfg: cfg, self: self, outbox: o.Outbox}, state: newLocalState(&o), namer: o.Changes, root: root}
	c.repair = repair{at: c.at, stats: &c.stats, lastID: repairIDs | boot<<40}
	if engine.Damaged(o.Store) { // its record stays, so that it still names its state after a failure
		c.state.Partial, c.state.damaged, c.state.repairing = true, true, true
	} else {
		c.state.lost()
	}
	if err := c.state.open(&o, 0); err != nil {
		return nil, err
	}
	return c, nil
}

// Tick does what is due, and reports whether the store has the state. The caller then flushes
// it. The error is a *LostError or one of the store.
func (c *Combiner) Tick(now message.Ticks) (done bool, err error) {
	c.at.now = now
	switch r := &c.repair; {
	case c.done || c.state.Err() != nil:
	case r.into == nil:
		return false, c.fetchHead()
	case c.exhausted():
		items, names := r.describe(r.missing, c.state.Rows.Stored(), c.namer)
		if !r.searched {
			items = "at least " + items
		}
		return false, &LostError{items, names}
	case r.complete():
		r.into.Install(r.record.Seq, r.record.Encode())
		c.state.Rows.DropParked() // no digest shows whether they are complete
		c.done = true
	default:
		r.advance()
	}
	return c.done, c.state.Err()
}

// exhausted reports whether the search has paused, and every source lacks all that it has found missing.
func (c *Combiner) exhausted() bool {
	r := &c.repair
	paused := !r.hasTrees || r.searched || len(r.missing) >= rowWindow
	return paused && len(r.missing) > 0 && !slices.ContainsFunc(r.missing, func(item *missingItem) bool { return item.tried.Len() < c.at.self })
}

func (c *Combiner) fetchHead() error {
	if c.headless.Len() == c.at.self {
		return &LostError{Items: "the roots of its trees"}
	}
	if c.at.now >= c.askAt {
		c.pause = flow.Backoff(c.pause, askTime, maxRepairPause)
		c.askAt = c.at.now + c.pause
		fetch := (&message.StateFetch{ID: c.repair.lastID, Seq: anySlot, Part: message.StateHead}).Frame(c.at.cfg, c.at.self)
		for source := range c.at.self {
			c.at.outbox.ToReplica(source, fetch)
		}
	}
	return nil
}

// Receive takes a frame from a source, and reports whether it was an awaited answer.
func (c *Combiner) Receive(source int, f *wire.Frame) bool {
	if message.Kind(f.Kind) != message.KindStateBlob || source >= c.at.self {
		return false
	}
	m, err := message.Decode(c.at.cfg, f)
	if err != nil || m.Author() != source {
		return false
	}
	blob, _ := m.StateBlob()
	if c.repair.into != nil {
		return c.repair.receive(source, f, blob)
	}
	if blob.ID != c.repair.lastID || c.headless.Has(source) {
		return false
	}
	if len(blob.Items) != 1 || !c.takeHead(blob.Items[0]) {
		c.headless.Add(source)
	}
	return true
}

func (c *Combiner) takeHead(raw []byte) bool {
	head, err := engine.DecodeHead(raw)
	if err != nil || head.Root() != c.root {
		return false
	}
	c.repair.record, err = exec.DecodeRecord(head.Record)
	c.state.jobs.fail(err)
	c.repair.into = c.state.Rows.Import(head)
	return true
}

// Awaits reports whether a source owes an answer.
func (c *Combiner) Awaits(source int) bool {
	if c.repair.into == nil {
		return !c.headless.Has(source)
	}
	return source < len(c.repair.peers) && c.repair.peers[source].items != nil
}

// Transfers is like Host.Transfers.
func (c *Combiner) Transfers() TransferStats { return c.stats }

// Close lets go of the store.
func (c *Combiner) Close() { c.state.close() }

// Combine completes the state that the salvaged o.Store had saved, with the items of other stores
// in this process. rec is its replica's log. The error is ErrNoState if the store no longer names
// its state, and otherwise as for Combiner.Tick.
func Combine(o Options, rec Recovery, others []Store) error {
	own := OpenFragments(o.Store, o.Config.Group)
	if own.slot == 0 || trustedHead(o, rec, own.slot) == nil {
		return ErrNoState
	}
	o.Store.Commit(uint64(own.slot)) // the store's own note of the slot may be lost
	var sources []*Fragments
	for _, store := range others {
		sources = append(sources, OpenFragments(store, o.Config.Group))
	}
	slices.SortStableFunc(sources, func(a, b *Fragments) int { return cmp.Compare(b.slot, a.slot) }) // if there are too many, empty ones go unused
	queue := &fetchQueue{}
	o.Outbox = queue
	c, err := OpenCombiner(o, own.head.Root(), len(sources), 0)
	if err != nil {
		return err
	}
	defer c.Close()
	c.takeHead(own.head.Encode())
	for done := false; !done && err == nil; done, err = c.Tick(0) {
		for ; len(*queue) > 0; *queue = (*queue)[1:] {
			q := (*queue)[0]
			c.Receive(q.source, sources[q.source].Serve(c.at.cfg, q.source, q.frame))
		}
	}
	for _, store := range others {
		err = cmp.Or(store.Err(), err) // a store that has failed only seems to lack items
	}
	return err
}

// fetchQueue is the Outbox of Combine. It has at most one fetch for each source, oldest first.
type fetchQueue []queuedFetch

type queuedFetch struct {
	source int
	frame  *wire.Frame
}

// ToReplica implements Outbox.
func (q *fetchQueue) ToReplica(source int, f *wire.Frame) { *q = append(*q, queuedFetch{source, f}) }

// ToClient implements Outbox. A Combiner has no clients.
func (*fetchQueue) ToClient(auth.PublicKey, *wire.Frame) {}
