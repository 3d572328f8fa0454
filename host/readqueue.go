package host

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
)

const (
	// readQueueBytes bounds a readQueue. Its second half is only for clients that have no read in it.
	readQueueBytes  = 2 << 20
	clientReadBytes = readQueueBytes / 8
	loneReadBytes   = readQueueBytes/2 - clientReadBytes // of a client that is alone, which leaves the next its share
	queuedReadBytes = 1 << 10                            // that a read counts for besides its operations, which also bounds their number
)

// readQueue holds the indexed reads that wait for a slot or a worker. The zero value is empty.
type readQueue struct {
	reads   []queuedRead // by arrival
	clients map[auth.PublicKey]*queuedClient
	bytes   int
	turns   uint64 // reads that next has returned
}

type queuedRead struct {
	pbft.Reading
	point   pbft.ReadPoint
	cfg     *pbft.Config // of the epoch in which it passed the read barrier
	arrived pbft.Ticks
	client  *queuedClient
}

// queuedClient exists while its client has a read in the queue.
type queuedClient struct {
	bytes int
	turn  uint64 // readQueue.turns when it was last served, or came
}

func (q *queuedRead) size() int {
	size := queuedReadBytes
	for _, op := range q.Read.Ops {
		size += 32 + len(op)
	}
	return size
}

func (q *queuedRead) repeats(d pbft.Reading) bool {
	return q.Read.Nonce == d.Read.Nonce && q.Client == d.Client
}

func (s *readQueue) empty() bool { return len(s.reads) == 0 }

// add reports whether the read is in the queue afterwards.
func (s *readQueue) add(q queuedRead) bool {
	client, size, limit := s.clients[q.Client], q.size(), readQueueBytes/2
	if client == nil {
		client, limit = &queuedClient{turn: s.turns}, readQueueBytes
	} else if slices.ContainsFunc(s.reads, func(other queuedRead) bool { return other.repeats(q.Reading) }) {
		return true
	}
	own := clientReadBytes
	if client.bytes == s.bytes {
		own = loneReadBytes
	}
	if s.bytes+size > limit || client.bytes+size > own {
		return false
	}
	if s.clients == nil {
		s.clients = map[auth.PublicKey]*queuedClient{}
	}
	q.client, s.clients[q.Client] = client, client
	s.reads, s.bytes, client.bytes = append(s.reads, q), s.bytes+size, client.bytes+size
	return true
}

// removeFunc removes the reads for which done reports true.
func (s *readQueue) removeFunc(done func(*queuedRead) bool) {
	kept := s.reads[:0]
	for i := range s.reads {
		if q := &s.reads[i]; done(q) {
			s.release(q)
		} else {
			kept = append(kept, *q)
		}
	}
	clear(s.reads[len(kept):])
	s.reads = kept
}

// next removes the oldest ready read of the client whose last turn is longest ago.
func (s *readQueue) next(ready func(*queuedRead) bool) (q queuedRead, ok bool) {
	best := -1
	for i := range s.reads {
		if r := &s.reads[i]; ready(r) && (best < 0 || r.client.turn < s.reads[best].client.turn) {
			best = i
		}
	}
	if best < 0 {
		return q, false
	}
	q = s.reads[best]
	s.reads = slices.Delete(s.reads, best, best+1)
	s.turns++
	q.client.turn = s.turns
	s.release(&q)
	return q, true
}

func (s *readQueue) release(q *queuedRead) {
	size := q.size()
	s.bytes, q.client.bytes = s.bytes-size, q.client.bytes-size
	if q.client.bytes == 0 {
		delete(s.clients, q.Client)
	}
}
