package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// timed is a group on one clock, in tenths of a millisecond. Its links and disks take
// their time, a disk with one sync after the other; and as soon as two replicas have
// executed a request, its client asks for the next.
type timed struct {
	*world
	t    *testing.T
	all  []*Replica
	now  int
	due  map[int][]func()
	link func(from, to int, kind message.Kind) int // how long a frame is on its way
	disk func(id int) int                          // how long a sync takes
	asks func(to int, number uint64) int           // how long a client's request is on its way; below 0: for ever
	liar func(in Input)                            // replica 0 in place of a correct one, if set

	host      func(id int, requests []*message.Request) (postponed []*message.Request) // executes a batch, if set
	withholds func(id int, in Input) bool                                              // keeps an input from a replica, if set

	syncing []bool
	wanted  []bool   // another sync
	held    [][]held // what waits for one
	number  uint64
	seen    map[uint64]int // replicas that executed a request
	done    int            // requests that two have
}

// held is a frame that leaves once a record is durable.
type held struct {
	record uint64
	send   message.Send
}

func newTimed(t *testing.T) *timed {
	g := &timed{world: newUnverifiedWorld(4), t: t, due: map[int][]func(){}, seen: map[uint64]int{},
		link: func(int, int, message.Kind) int { return 2 }, disk: func(int) int { return 5 }, asks: func(int, uint64) int { return 2 }}
	for id := range g.cfg.Members {
		r := g.replica(id, nil)
		r.judge = once{r}
		g.all = append(g.all, r)
	}
	g.syncing, g.wanted, g.held = make([]bool, len(g.all)), make([]bool, len(g.all)), make([][]held, len(g.all))
	g.clock()
	return g
}

func (g *timed) clock() {
	for id := range g.all {
		g.step(id, Clock{1 + message.Ticks(g.now/100), 10_000 + int64(g.now/10)})
	}
	g.after(100, g.clock)
}

func (g *timed) after(time int, do func()) { g.due[g.now+time] = append(g.due[g.now+time], do) }

// run lets so many seconds pass, with so many callers, and returns how many requests
// were done.
func (g *timed) run(callers, seconds int) int {
	before := g.done
	for int(g.number)-g.done < callers {
		g.ask()
	}
	for range seconds * 10_000 {
		g.now++
		for _, do := range g.due[g.now] {
			do()
		}
		delete(g.due, g.now)
	}
	return g.done - before
}

func (g *timed) ask() {
	g.number++
	q := g.request(g.number, 1)
	for id := range g.all {
		if late := g.asks(id, g.number); late >= 0 {
			g.after(late, func() { g.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}}) })
		}
	}
}

// step is a round of a replica: an input, and a flush.
func (g *timed) step(id int, in Input) {
	if id == 0 && g.liar != nil {
		g.liar(in)
		return
	}
	if g.withholds != nil && g.withholds(id, in) {
		return
	}
	r := g.all[id]
	var e Effects
	r.Step(in, &e)
	var postponed []*message.Request
	executed := 0
	execute := func() {
		for ; g.host != nil && executed < len(e.Execute); executed++ {
			o := e.Execute[executed]
			for _, q := range g.host(id, o.Requests) {
				postponed = append(postponed, q)
				r.CostLimitReached(o.Seq)
				r.Step(Postponed{q}, &e)
			}
		}
	}
	execute()
	r.Step(Flush{}, &e)
	execute()
	for _, s := range e.Eager {
		g.post(id, s)
	}
	for _, s := range e.Sends {
		g.held[id] = append(g.held[id], held{r.wal.appended, s})
	}
	g.release(id)
	for _, o := range e.Execute {
		for _, q := range o.Requests {
			if slices.Contains(postponed, q) {
				continue
			}
			if g.seen[q.Number]++; g.seen[q.Number] == 2 {
				g.done++
				g.after(2, g.ask)
			}
		}
		if o.Interval {
			g.after(1, func() { g.step(id, Rooted{message.Checkpoint{Seq: o.Seq, Root: wire.Digest{5}}}) })
		}
	}
	g.wanted[id] = g.wanted[id] || e.Sync
	g.sync(id)
}

// sync makes durable what is in the log now, if that is wanted and no sync is under way.
func (g *timed) sync(id int) {
	if !g.wanted[id] || g.syncing[id] {
		return
	}
	g.wanted[id], g.syncing[id] = false, true
	records := g.all[id].wal.appended
	g.after(g.disk(id), func() {
		g.syncing[id] = false
		g.step(id, Synced{records})
	})
}

// release lets go what is durable.
func (g *timed) release(id int) {
	for len(g.held[id]) > 0 && g.held[id][0].record <= g.all[id].wal.synced {
		g.post(id, g.held[id][0].send)
		g.held[id] = g.held[id][1:]
	}
}

func (g *timed) post(from int, s message.Send) {
	for to := range g.all {
		if to == from || s.To != message.ToAll && s.To != to {
			continue
		}
		g.after(g.link(from, to, message.Kind(s.Frame.Kind)), func() {
			if m := g.msg(g.t, s.Frame); g.all[to].Wants(from, m.Message) {
				g.step(to, Received{from, m})
			}
		})
	}
}
