package overload

import (
	"cmp"
	"container/heap"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	groupSize = 4
	tick      = 10 * time.Millisecond
	// phases spreads the hosts' ticks over the time of one.
	phases = 10
)

// world is one run.
type world struct {
	Scenario
	result Result
	cfg    *message.Config
	random *rand.Rand
	now    time.Duration
	events events
	nodes  [groupSize]*node
	hosts  []*host
	awake  [phases][]*host // those that want ticks
	calls  int             // under way, of correct hosts

	idling     idling
	backingOff [groupSize]int // links that each node has turned away, until their next attempts

	replies map[admission.RequestID]*message.Reply // of all requests that some node has executed
	lastSeq message.Seq                            // that was proposed
	epoch   int                                    // counts the replaced members
}

// Run simulates a scenario until the calls of its correct hosts have ended.
func Run(s Scenario) Result {
	w := &world{Scenario: s, cfg: &message.Config{Params: message.Defaults()}, random: rand.New(rand.NewPCG(s.Seed, 0)), replies: map[admission.RequestID]*message.Reply{}}
	w.result.Fleets = make([]FleetResult, len(s.Fleets))
	for id := range groupSize {
		w.cfg.Members = append(w.cfg.Members, auth.PublicKey{0: replicaKey, 1: byte(id)})
		w.nodes[id] = newNode(w, id)
	}
	for i := range s.Fleets {
		w.result.Fleets[i].LeastLeft = s.Fleets[i].Lease
		for id := range s.Fleets[i].Hosts {
			w.hosts = append(w.hosts, newHost(w, i, id))
		}
	}
	if s.ReplaceAt > 0 {
		w.at(s.ReplaceAt, func() { w.restart(1, replaced) })
	}
	if s.RestartAt > 0 {
		w.at(s.RestartAt, func() { w.restart(0, 0, 1, 2, 3) })
	}
	w.tickHosts(0)
	w.watchIdling()
	for w.now < w.Duration || w.calls > 0 {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
	}
	for _, h := range w.hosts {
		if h.lease.held {
			h.result.Holding++
		}
	}
	return w.result
}

// replaced is the seat whose member ReplaceAt changes.
const replaced = 2

// restart kills nodes, and starts them again after the outage. By then so many more members are new.
func (w *world) restart(epochs int, seats ...int) {
	for _, id := range seats {
		w.nodes[id].kill()
	}
	w.after(w.Outage, func() {
		w.epoch += epochs
		for _, id := range seats {
			w.nodes[id] = newNode(w, id)
		}
	})
}

func (w *world) tickHosts(phase int) {
	w.awake[phase] = slices.DeleteFunc(w.awake[phase], func(h *host) bool {
		h.awake = h.tick()
		return !h.awake
	})
	w.after(tick/phases, func() { w.tickHosts((phase + 1) % phases) })
}

// timeAt returns what the clocks show at a time of the run.
func timeAt(d time.Duration) time.Time { return time.Unix(1<<30, 0).Add(d) }

// upTo returns a random time below a bound.
func (w *world) upTo(bound time.Duration) time.Duration {
	return time.Duration(w.random.Int64N(int64(bound)))
}

func (w *world) after(d time.Duration, do func()) { w.at(w.now+d, do) }

func (w *world) at(when time.Duration, do func()) {
	w.events.count++
	heap.Push(&w.events, event{max(when, w.now), w.events.count, do})
}

type event struct {
	at     time.Duration
	number uint64 // orders the events of one instant
	do     func()
}

// events is a heap, with the earliest first.
type events struct {
	list  []event
	count uint64
}

func (h *events) Len() int      { return len(h.list) }
func (h *events) Swap(i, j int) { h.list[i], h.list[j] = h.list[j], h.list[i] }
func (h *events) Push(e any)    { h.list = append(h.list, e.(event)) }

func (h *events) Less(i, j int) bool {
	a, b := &h.list[i], &h.list[j]
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.number, b.number)) < 0
}

func (h *events) Pop() any {
	last := h.list[len(h.list)-1]
	h.list = h.list[:len(h.list)-1]
	return last
}
