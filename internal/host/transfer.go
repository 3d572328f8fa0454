package host

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/packed"
)

// Bounds of a transfer.
const (
	askEach    = 3         // fetches of one source under way, unless it is distant; see depth.go
	askTime    = 100       // ticks until another is asked, at least
	holdTime   = 200       // ticks without a question until a source gets a keep-alive: it keeps a state for askedFor
	askSize    = 256 << 10 // bytes of keys and values in one fetch, or one row
	nodeBytes  = 4096      // of a tree node, roughly
	rowWindow  = 4096      // rows known to be missing and not asked for yet
	lookEach   = 256       // saved nodes looked at in a round
	searchRate = 640 << 10 // bytes compared in a tick, on average
)

// stateSync follows a replica that is behind, from the core's request for a newer state
// through one or more transfers until the installed state is durable.
type stateSync struct {
	at     *endpoint
	state  *localState
	boot   uint64       // see Recovery.Boot
	copies *flow.Copies // see serving
	// preempt is called after each step of the search for rows, which cannot be abandoned,
	// and reports whether it has ended the transfer. It may be nil.
	preempt func() bool
	// basic says that the host has no Founding. Its transfers then use neither late answers nor
	// keep-alives before their first long fetch, so that simulator runs saved by a release still replay.
	basic bool
	// selection limits the rows that a Learner fetches. It is nil in a replica.
	selection Selection

	wanted      *message.Stable // newest; nil: none
	transfer    *transfer
	repair      *repair       // nil: none is under way
	repaired    TransferStats // by a repair
	fetched     TransferStats // by transfers that are over
	meter       copyMeter
	needFlush   bool
	nextFlush   message.Ticks // see progressFlushTime
	installedAt uint64        // log position that makes an installed state durable, 0: none
}

func (s *stateSync) copy() flow.Copy {
	return flow.Copy{Group: s.at.cfg.Group, Kind: flow.FetchedState}
}

// busy reports whether the transfer is in a step that cannot be abandoned.
func (s *stateSync) busy() bool {
	return s.transfer != nil && (s.transfer.done || s.transfer.searching)
}

// due reports whether a transfer begins as soon as no job is running.
func (s *stateSync) due() bool {
	return s.wanted != nil && s.transfer == nil && (s.repair == nil || s.repair.stalled)
}

// awaitsJobs reports whether the next step waits until no job is running.
func (s *stateSync) awaitsJobs() bool { return s.due() || s.repair != nil && s.repair.complete() }

// stop abandons the transfer, if there is one, and keeps what it has written.
func (s *stateSync) stop() {
	if s.transfer != nil {
		s.fetched, s.transfer = s.transfer.stats, nil
	}
}

// end forgets that a state was wanted.
func (s *stateSync) end() {
	s.stop()
	s.wanted, s.installedAt = nil, 0
	s.meter.end(s.at.now)
}

// close lets go of what the transfer holds of the store.
func (s *stateSync) close() {
	if t := s.transfer; t != nil && t.into != nil {
		t.into.Close()
	}
	if s.repair != nil {
		s.repair.into.Close()
	}
}

// transfer fetches the state of a stable checkpoint and puts it in the place
// of the one that is here: first what the root is made of, then the trees, then
// the rows that differ. Every piece is checked by its digest, so a source can
// waste only what it sends.
//
// It decides whom to ask for what; an engine.Import verifies and stores the answers.
// The old state is not needed any more: one above it is stable (D4).
type transfer struct {
	cfg     *message.Config
	self    int
	outbox  Outbox
	rows    *engine.Engine
	now     message.Ticks
	began   message.Ticks
	target  *message.Stable
	sources []source   // by replica
	paces   flow.Paces // likewise
	asks    []*ask     // at most maxDepth of each source
	lastID  uint64
	basic   bool          // see stateSync
	asked   message.Ticks // when a question was last sent
	resting bool          // it has had its share of the time of a node that serves clients
	lacking quorum.Set    // sources whose last answer was "not held"

	record    exec.Record
	into      *engine.Import // nil until the head has arrived
	hasTrees  bool
	searching bool          // a step of the search for rows is running
	searched  bool          // the last one has ended
	missing   []packed.Row  // to ask for, ascending
	rested    message.Ticks // when the search may go on: it leaves time to the group
	done      bool          // installed, and to be flushed
	err       error

	stats TransferStats
}

// TransferStats is what fetching states has cost since the start.
type TransferStats struct {
	Started   uint64
	Installed uint64
	Nodes     uint64 // of trees
	Looked    uint64 // rows compared
	Rows      uint64
	Bytes     uint64 // received
}

type source struct {
	asked  int           // fetches under way
	long   int           // of them, those with long answers
	lied   bool          // avoided for good
	avoid  message.Ticks // until then: it was silent, or lacks the state
	signed bool          // the certificate: asked first
	pause  message.Ticks // after its last short fetch that brought nothing; 0: it has delivered since

	overdue []*ask        // fetches that have timed out, oldest first
	renewAt message.Ticks // when it needs a keep-alive
	path    sourcePath

	// Of the fetches with long answers.
	window flow.Window
	timer  flow.Timer
	took   message.Ticks // the last latency
}

// open reports whether the source may be asked for more.
func (s *source) open() bool {
	return s.asked < s.path.depth() && s.asked-s.long < askEach && s.window.Admits(s.path.nextSize())
}

// ended frees what a fetch has taken of its source.
func (s *source) ended(a *ask) {
	s.asked--
	if a.long() {
		s.long--
	}
	s.window.Ended(a.sample)
}

// ask is one fetch under way.
type ask struct {
	id    uint64
	to    int
	due   message.Ticks
	part  message.StatePart
	tree  uint16
	nodes []wire.Digest // of which
	batch *rowBatch     // of which
	rows  int           // that the batch had left when this was sent

	size   int // of the answer, roughly
	sent   message.Ticks
	sample flow.Sample // if it is long
}

// long reports whether the answer takes a slow link some time. Others overtake it.
func (a *ask) long() bool { return a.size > flow.MinWindow }

// advance takes the transfer as far as it goes without an answer.
func (s *stateSync) advance() {
	if s.due() && s.state.quiesce() {
		s.cleanOrBegin()
	}
	t := s.transfer
	if t == nil || t.done {
		return
	}
	t.now, t.resting = s.at.now, s.copies.Yielding() && s.copies.OwesTime(s.copy())
	s.meter.follow(t.into, t.now, max(s.wanted.Seq, t.target.Seq)-t.target.Seq)
	t.expire()
	if t.lacking.Len() > s.at.cfg.Size().F() && s.wanted.Seq > t.target.Seq && !t.searching {
		s.begin() // nobody correct need have the old one: what is equal stays
		t = s.transfer
	}
	if t.into == nil && len(t.asks) == 0 || t.basic && t.now-t.asked >= holdTime {
		for range len(t.sources) - min(1, t.self+1) { // all: whoever is asked keeps the state
			t.ask(&ask{part: message.StateHead}, nil)
		}
	}
	if !t.basic {
		t.keepAlive()
	}
	if t.into != nil && !t.hasTrees && t.fetchTrees() && s.repair.yields() {
		s.repair = nil
		t.hasTrees, s.state.Partial = true, true
		t.into.BeginRows(s.state.Seq, s.state.Encode())
		s.beginSelection(t)
	}
	if t.hasTrees {
		s.fetchRows(t)
	}
}

// cleanOrBegin begins a transfer, unless the garbage of earlier ones has to go first. The next tick then tries again.
// The first one never waits, because it may be a backup's second pass, during which transactions are held back.
func (s *stateSync) cleanOrBegin() {
	if s.basic || s.fetched.Started == 0 || !s.state.Rows.NeedsCleaningBetweenImports() {
		s.begin()
		return
	}
	s.state.checkpoints.releaseAll()
	s.state.Rows.CleanBetweenImports()
}

func (s *stateSync) begin() {
	s.stop()
	s.fetched.Started++
	s.state.checkpoints.releaseAll() // nothing is served from here on: rows and trees change
	s.transfer = &transfer{cfg: s.at.cfg, self: s.at.self, outbox: s.at.outbox, rows: s.state.Rows, now: s.at.now, began: s.at.now, target: s.wanted, basic: s.basic,
		sources: make([]source, len(s.at.cfg.Members)), paces: make(flow.Paces, len(s.at.cfg.Members)),
		stats: s.fetched, lastID: s.boot<<40 + s.fetched.Started<<20}
	for _, f := range s.wanted.Frames() {
		s.transfer.sources[f.Author].signed = true
	}
}

// keepAlive has the sources keep the state, also those that are not asked for anything at present.
func (t *transfer) keepAlive() {
	for id := range t.sources {
		if s := &t.sources[id]; id != t.self && !s.lied && t.now >= s.renewAt {
			t.send(id, &message.StateFetch{ID: keepAliveID, Seq: t.target.Seq, Part: message.StateHead})
		}
	}
}

func (t *transfer) send(to int, f *message.StateFetch) {
	t.sources[to].renewAt = t.now + holdTime
	t.outbox.ToReplica(to, f.Frame(t.cfg, max(t.self, 0))) // the link names a learner
}

// pick is the source to ask next, −1 if none may be: the nearest, then the least asked, signers
// of the certificate first. A slow source is asked only if there is no other to wait for.
func (t *transfer) pick() int {
	if t.resting {
		return -1
	}
	var usable, slow quorum.Set
	for id := range t.sources {
		if s := &t.sources[id]; id != t.self && !s.lied && s.avoid <= t.now {
			usable.Add(id)
		}
		if !t.basic && t.paces.Slow(id, uint64(t.now), t.cfg.Size().Weak()) {
			slow.Add(id)
		}
	}
	usable = cmp.Or(usable&^slow, usable)
	best, cost := -1, 0
	for i := range t.sources {
		id := (i + int(t.lastID)) % len(t.sources)
		s := &t.sources[id]
		if !usable.Has(id) || !s.open() {
			continue
		}
		c := 2 * s.asked
		if !s.signed {
			c++
		}
		if t.into != nil && !t.basic { // all are asked for the head
			c += 2 * askEach * s.path.distance(t.now-t.began)
		}
		if best < 0 || c < cost {
			best, cost = id, c
		}
	}
	return best
}

// ask sends a fetch and reports whether there was a source for it.
func (t *transfer) ask(a *ask, items []message.StateItem) bool {
	if a.to = t.pick(); a.to < 0 {
		return false
	}
	t.lastID++
	a.id, a.sent, a.due, t.asked = t.lastID, t.now, t.now+askTime, t.now
	if s := &t.sources[a.to]; a.long() {
		a.sample, t.basic = s.window.Sent(a.size, true), false
		s.long++
		// Any further bytes fill the length of the path, and make no answer later.
		a.due = t.now + message.Ticks(s.timer.Timeout(askTime, min(s.window.InFlight(), max(askEach*askSize, a.size))))
	}
	f := &message.StateFetch{ID: a.id, Seq: t.target.Seq, Part: a.part, Tree: a.tree, Items: items}
	t.sources[a.to].asked++
	t.asks = append(t.asks, a)
	t.send(a.to, f)
	return true
}

// fetchTrees asks for nodes that are missing and reports whether all trees are here.
func (t *transfer) fetchTrees() bool {
	tree, wanted, complete := t.into.Wanted(lookEach)
	overdue := t.overdue()
	if t.askNodes(tree, wanted, overdue); overdue != nil {
		t.askNodes(tree, wanted, nil)
	}
	return complete
}

// askNodes asks for those wanted that nobody is asked for, except those of some overdue fetches.
func (t *transfer) askNodes(tree uint16, wanted []packed.Want, except []*ask) {
	if t.pick() < 0 {
		return
	}
	asked := map[wire.Digest]bool{}
	for _, a := range slices.Concat(t.asks, except) {
		for _, d := range a.nodes {
			asked[d] = true
		}
	}
	a, items, size := &ask{part: message.StateNodes, tree: tree}, []message.StateItem(nil), 0
	for _, w := range wanted {
		if asked[w.Digest] {
			continue
		}
		a.nodes, items = append(a.nodes, w.Digest), append(items, message.StateItem{Level: w.Level, Key: w.Lo})
		a.size += nodeBytes
		if size += len(w.Lo); len(items) == serveBytes/nodeBytes || size > askSize {
			if !t.ask(a, items) {
				return
			}
			a, items, size = &ask{part: message.StateNodes, tree: tree}, nil, 0
		}
	}
	if len(items) > 0 {
		t.ask(a, items)
	}
}

// receive takes an answer, and passes on the evidence if it is false.
func (s *stateSync) receive(from int, f *wire.Frame, b *message.StateBlob, accuse func(*message.Evidence)) {
	t := s.transfer
	if s.repair.receive(from, f, b) || t == nil || t.done {
		return
	}
	a := t.answered(from, b)
	if a == nil {
		s.at.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonUnwanted, Peer: from, Of: message.KindStateBlob})
		return
	}
	t.stats.Bytes += uint64(len(f.Raw()))
	if len(b.Items) > 0 {
		t.measurePath(a)
		t.paces[from].Delivered(uint64(t.now), len(f.Raw()), uint64(t.now-a.sent))
	}
	began := s.copies.Micros()
	if source := &t.sources[from]; !source.lied || t.basic {
		if t.take(a, b); source.lied {
			accuse(message.Junk(from, f))
		}
	}
	s.copies.ChargeTime(s.copy(), s.copies.Micros()-began, true)
	t.release(a)
	s.state.jobs.fail(t.err)
	s.advance()
}

// take uses what an answer brings. Whoever sends what was not asked for lies.
func (t *transfer) take(a *ask, b *message.StateBlob) {
	s := &t.sources[a.to]
	if len(b.Items) == 0 {
		s.avoid = t.now + t.backOff(s, askTime)
		t.lacking.Add(a.to)
		return
	}
	t.lacking.Remove(a.to)
	s.pause = 0
	switch a.part {
	case message.StateHead:
		s.lied = !t.takeHead(b.Items)
	case message.StateNodes:
		s.lied = !t.takeNodes(a, b.Items)
	case message.StateRows:
		s.lied = !t.takeRows(a, b.Items)
	}
}

func (t *transfer) takeHead(items [][]byte) bool {
	h, err := engine.DecodeHead(items[0])
	if err != nil || len(items) != 1 || h.Root() != t.target.Root {
		return false
	}
	g, err := exec.DecodeRecord(h.Record)
	if err != nil {
		t.err = err
		return true
	}
	if g.Seq != uint64(t.target.Seq) || g.Time != t.target.Time {
		t.err = fmt.Errorf("the certified state after slot %d has a record of another slot or time: %w", t.target.Seq, wire.ErrMalformed)
		return true
	}
	if t.into == nil {
		t.into, t.record = t.rows.Import(h), g
	}
	return true
}

func (t *transfer) takeNodes(a *ask, items [][]byte) bool {
	for i, raw := range items {
		if i < len(a.nodes) && !t.into.Wants(a.nodes[i]) { // another answer has brought it
			continue
		}
		if i >= len(a.nodes) || !t.into.TakeNode(a.nodes[i], raw) {
			return false
		}
		t.stats.Nodes++
	}
	return true
}

// Transfers is what fetching states has cost since the start.
func (h *Host) Transfers() TransferStats { return h.stateSync.stats() }

func (s *stateSync) stats() TransferStats {
	sum := s.fetched
	if s.transfer != nil {
		sum = s.transfer.stats
	}
	sum.Nodes, sum.Looked = sum.Nodes+s.repaired.Nodes, sum.Looked+s.repaired.Looked
	sum.Rows, sum.Bytes = sum.Rows+s.repaired.Rows, sum.Bytes+s.repaired.Bytes
	return sum
}
