package overload

import (
	"cmp"
	"container/heap"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
)

const (
	groupSize = 4
	tick      = 10 * time.Millisecond
)

// Scenario is a load, and the machines that serve it.
type Scenario struct {
	Fleets   []Fleet
	Slowdown int           // multiplies all CPU times; 1 is a core of 2 GHz
	Delay    time.Duration // of a frame, in one direction
	Duration time.Duration // for which the hosts begin calls

	// The disks take no writes for Stall, from StallAt on.
	StallAt, Stall time.Duration
}

// Fleet is some equal hosts. Each has one connection to each node.
type Fleet struct {
	Hosts, Keys int // the hosts share the keys
	Callers     int // of each host. A caller makes one write at a time.
	Keyspaces   int // to which a host's writes go in turn
	Timeout     time.Duration

	// Flood makes the hosts hostile. They send so many copies of their last request in each tick.
	Flood int
}

// Result is what happened to the correct hosts.
type Result struct {
	Done, Failed int           // writes
	Wasteful     int           // connections that a node has ranked so at any time
	LongestIdle  time.Duration // for which the primary had nothing to do, although it held a request back
	Flooders     int           // hostile connections that were wasteful in the end
}

// world is one run.
type world struct {
	Scenario
	result Result
	cfg    *pbft.Config
	now    time.Duration
	events events
	nodes  []*node
	hosts  []*host
}

// Run simulates a scenario until all its calls have ended.
func Run(s Scenario) Result {
	w := &world{Scenario: s, cfg: &pbft.Config{Params: pbft.Defaults()}}
	for id := range groupSize {
		w.cfg.Members = append(w.cfg.Members, auth.PublicKey{0: replicaKey, 1: byte(id)})
	}
	for id := range groupSize {
		w.nodes = append(w.nodes, newNode(w, id))
	}
	for i := range s.Fleets {
		for id := range s.Fleets[i].Hosts {
			w.hosts = append(w.hosts, newHost(w, i, id))
		}
	}
	w.watchIdling(0)
	for len(w.events.list) > 0 && !w.finished() {
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
	}
	for _, h := range w.hosts {
		h.report(&w.result)
	}
	return w.result
}

func (w *world) finished() bool {
	if w.now < w.Duration {
		return false
	}
	for _, h := range w.hosts {
		if h.Flood == 0 && h.calls > 0 {
			return false
		}
	}
	return true
}

// watchIdling samples, in each tick, whether the primary has nothing to do while a correct host's frame waits in its queue.
func (w *world) watchIdling(idle time.Duration) {
	idle += tick
	if n := w.nodes[primary]; len(n.pool) > 0 || n.waiting == 0 || n.clock > w.now {
		idle = 0
	}
	w.result.LongestIdle = max(w.result.LongestIdle, idle)
	w.at(w.now+tick, func() { w.watchIdling(idle) })
}

func (w *world) at(when time.Duration, do func()) {
	w.events.count++
	heap.Push(&w.events, event{when, w.events.count, do})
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
