package sim

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// World is one group with its clients, network, disks and adversaries.
type World struct {
	source     *source
	pages      *Chooser // which pages of the logs go bad; nil until the first does
	ties       *Chooser // which of the events of one moment comes first
	o          Options
	plan       plan
	now        micros
	queue      queue
	pace       *Chooser        // when the next fault happens
	faults     int             // so far
	cfg        *message.Config // of the first epoch
	eras       []era           // of all that correct replicas entered
	operator   auth.Signer
	governance *governance
	hostile    *hostileClient // nil: there is none
	renewal    *renewal       // nil: none is under way
	outage     outage
	zoneLost   bool    // the plan's loss of a zone has happened
	ambush     *ambush // nil: none waits
	lease      int64   // that a client asked for last
	signers    []auth.Signer
	verifier   auth.Verifier
	nodes      []*node // by identity, then the twins
	clients    []*client
	net        network
	scarcity   *scarcity // nil: bandwidth, CPU and disk are unlimited
	check      checker
	phase      phase
	healedAt   micros
	trace      digester
	scratch    []byte

	improvisers []*improviser // of the unscripted liars
	oversight   oversight
	timelyAt    micros // from when the faults have no more effect, once they are healed
	clocksDue   micros // from when the correct members must agree on the time, once the faults are healed

	delivered int
	result    Result
}

// digester is a running hash.
type digester interface {
	Write(p []byte) (int, error)
	Sum(b []byte) []byte
	Reset()
}

// phase is how far a run has come.
type phase uint8

const (
	chaos  phase = iota // faults happen
	healed              // links are timely, all is up: every request completes (I9)
	quiet               // nobody asks: the group falls silent (I10)
	over
)

// Result is what a run has shown.
type Result struct {
	Seed        uint64
	Protocol    int    // version with which the cluster was founded
	Violation   string // invariant and text; empty: none
	Points      int    // with Options.Outage: places where it could have struck
	Delivered   int    // messages handed to a replica or a client
	ViewChanges int    // views entered above 0, each once
	Crashes     int    // processes that ended, and disks that lost power
	Byzantine   int    // replicas
	Codec       bool   // signatures and rows were real
	Primary     bool   // f are Byzantine, the first primary among them
	Operations  int    // completed
	Healing     int64  // ms from the healing to the last completion
	Virtual     int64  // ms
	Trace       [32]byte
	Marks       []string // rare things that happened, sorted; "excused N times: NAME" counts how often a check was waived
	Choices     Choices  // if Options.Record
}

// later adds an event after a delay.
func (w *World) later(delay micros, e event) {
	e.at = w.now + max(delay, 0)
	w.queue.push(e, w.ties.Choose(1<<8))
}

// call runs something rare after a delay.
func (w *World) call(delay micros, f func()) { w.later(delay, event{kind: evCall, call: f}) }

// violate ends the run.
func (w *World) violate(n *node, invariant, text string) {
	if w.result.Violation != "" {
		return
	}
	who := ""
	if n != nil {
		who = fmt.Sprintf(" (replica %d)", n.id)
	}
	w.result.Violation = fmt.Sprintf("%s: %s%s at %d ms", invariant, text, who, w.now/millisecond)
	w.logf("violation %s", w.result.Violation)
	w.phase = over
}

func (w *World) mark(name string) { w.check.marks[name]++ }

func (w *World) logf(format string, args ...any) {
	if w.o.Log != nil {
		w.o.Log(fmt.Sprintf("%9d ", w.now) + fmt.Sprintf(format, args...))
	}
}

// note adds an event to the trace.
func (w *World) note(kind eventKind, a, b int, f *wire.Frame) {
	out := append(w.scratch[:0], byte(kind), byte(a), byte(b))
	out = binary.BigEndian.AppendUint64(out, uint64(w.now))
	if f != nil {
		d := f.Digest()
		out = append(out, d[:8]...)
	}
	w.scratch = out
	w.trace.Write(out)
}

// newWorld draws a world.
func newWorld(seed uint64, o Options) *World {
	w := &World{source: &source{seed: seed, replay: o.Choices, record: o.Record, made: map[string]*Chooser{}}, o: o, trace: sha256.New()}
	w.ties = w.source.of("ties")
	w.pace = w.source.of("pace")
	w.plan = draw(w.source, o)
	p := &w.plan
	w.result.Seed, w.result.Protocol = seed, cmp.Or(o.Protocol, protocol.Newest)
	w.verifier = verifierOf(p.real)
	w.cfg = &message.Config{Cluster: wire.Digest(sha256.Sum256([]byte("sim"))), Params: p.params}
	for id := range p.n {
		s := signerOf(seed, "replica "+string(rune('0'+id)), p.real)
		w.signers = append(w.signers, s)
		w.cfg.Members = append(w.cfg.Members, s.Public())
	}
	w.operator = signerOf(seed, "operator", p.real)
	w.check, w.oversight = newChecker(w), newOversight(w)
	for id := range p.n {
		w.addNode(id)
	}
	w.mark(strconv.Itoa(p.n) + " replicas")
	if w.result.Codec = p.real; p.real {
		w.mark("real signatures")
	}
	if p.pebble {
		w.mark("real rows")
	}
	for id, kind := range p.kindOf {
		if kind != "" {
			w.result.Byzantine++
			w.mark(kind)
		}
		if kind == "twins" {
			w.addNode(id)
		}
	}
	w.result.Primary = w.result.Byzantine == w.cfg.Size().F() && p.kindOf[firstPrimary] != ""
	w.net, w.scarcity = newNetwork(w), newScarcity(w)
	w.lowerQuota()
	for i := range p.clients {
		w.clients = append(w.clients, newClient(w, i))
	}
	w.hostile = newHostileClient(w)
	w.governance = newGovernance(w)
	return w
}

func (w *World) addNode(id int) {
	slot := len(w.nodes)
	c, data := w.source.of("node", slot), w.source.of("disk", slot)
	n := &node{w: w, slot: slot, id: id, kind: w.plan.kindOf[id], seen: newMemory(), digest: sha256.New(), syncing: -1, c: c, data: data,
		fs: storage.NewCrashFS(data.Choose), offset: int64(c.Choose(w.plan.skew + 1)),
		rate: 1_000_000 + int64(c.Choose(w.plan.drift+1))}
	if n.kind != "" {
		n.whim = newWhim(w, slot)
	}
	if n.kind == kindUnscripted {
		n.improviser = newImproviser(n)
		w.improvisers = append(w.improvisers, n.improviser)
	}
	if w.plan.pebble { // Pebble's goroutines must not draw from the run's choices
		n.rowFS = storage.NewCrashFS((&source{seed: w.result.Seed}).of("pebble", slot).Choose)
	} else {
		n.rows = storage.NewMemRows()
	}
	w.nodes = append(w.nodes, n)
}

// allowed reports whether a key is in the genesis.
func (w *World) allowed(key auth.PublicKey) bool {
	return (w.hostile == nil || key != w.hostile.stranger.Public()) && !w.improvises(key)
}

// syncTime draws how long a sync takes.
func (w *World) syncTime(n *node) micros {
	d := micros(w.plan.disk+n.data.Choose(w.plan.disk)) + w.scarcity.writing(n.disk.buffer)
	if w.phase == chaos && w.plan.slow > 0 && n.data.Chance(w.plan.slow, 1000) {
		d += micros(n.data.Scale(10, 900)) * millisecond
		w.mark("slow sync")
	}
	return d
}

// handle carries out one event.
func (w *World) handle(e *event) {
	switch e.kind {
	case evArrive:
		w.arrive(e)
	case evAsked:
		w.asked(e)
	case evReply:
		w.clients[e.to].reply(int(e.from), e.frame)
	case evRound:
		n := w.nodes[e.to]
		if n.up && e.gen == n.boot {
			n.working = false
			if n.paused > w.now {
				n.wake()
				return
			}
			n.round(nil)
		}
	case evTick:
		n := w.nodes[e.to]
		if n.up && e.gen == n.boot {
			n.ticking = false
			if n.paused > w.now {
				n.ticking = true
				w.later(n.paused-w.now, event{kind: evTick, to: e.to, gen: e.gen})
				return
			}
			w.note(evTick, n.slot, 0, nil)
			n.round(nil)
		}
	case evSynced:
		n := w.nodes[e.to]
		if n.up && e.gen == n.syncID {
			w.note(evSynced, n.slot, 0, nil)
			n.synced()
		}
	case evClient:
		w.clients[e.to].tick(e.gen)
	case evCall:
		w.note(evCall, 0, 0, nil)
		e.call()
	}
}

// wake makes sure that a node looks at its inbox soon.
func (n *node) wake() {
	if n.working {
		return
	}
	n.working = true
	n.w.later(max(micros(n.c.Choose(n.w.plan.grain+1)), n.paused-n.w.now), event{kind: evRound, to: int32(n.slot), gen: n.boot})
}
