package sim

import "github.com/tagma-db/tagma/internal/pbft/message"

// slowStores makes the checkpoints of a load as slow as those of a large store: hashing and saving
// take time in proportion to the bytes written. The load's first client becomes a light writer.
type slowStores struct {
	rates   []int // by node: bytes a second
	syncing int   // microseconds that a sync takes at least
	// censored, unless it is nil, reports whether a node holds a client's requests back whoever vouches for them.
	censored func(node, client int) bool
	adjust   func(*plan) // may be nil

	written []int    // by node: bytes since its last checkpoint
	owed    []micros // by node: the time of the job that it is about to queue
}

// job is background work of a host, and how much longer a slow store makes it.
type job struct {
	work  func()
	extra micros
}

// lightBytes is the size of the light writer's values.
const lightBytes = 16

// slowStores returns nil in most runs.
func (w *World) slowStores() *slowStores {
	if w.o.load == nil {
		return nil
	}
	return w.o.load.stores
}

// shape shortens the log, so that it can fill up within seconds.
func (s *slowStores) shape(p *plan) {
	p.params.Window, p.params.Interval, p.params.Log = 16, 64, 128
	p.disk, p.lag = s.syncing, int(millisecond)
	if s.adjust != nil {
		s.adjust(p)
	}
	s.written, s.owed = make([]int, p.n), make([]micros, p.n)
}

func (s *slowStores) wrote(n *node, bytes int) {
	if s != nil {
		s.written[n.id] += bytes
	}
}

// hashing is host.Options.InTurn, which precedes the job of each checkpoint.
func (n *node) hashing(work func()) func() {
	if s := n.w.slowStores(); s != nil {
		s.owed[n.id], s.written[n.id] = micros(s.written[n.id])*second/micros(s.rates[n.id]), 0
	}
	return work
}

// jobTime returns how much longer than usual a node's next job takes.
func (s *slowStores) jobTime(n *node) (extra micros) {
	if s != nil {
		extra, s.owed[n.id] = s.owed[n.id], 0
	}
	return extra
}

func (s *slowStores) censors(n *node, q *message.Request) bool {
	if s == nil || s.censored == nil {
		return false
	}
	for _, c := range n.w.clients {
		if c.key() == q.Client {
			return s.censored(n.id, c.id)
		}
	}
	return false
}
