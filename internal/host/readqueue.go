package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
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
	reads admission.Turns[auth.PublicKey, queuedRead]
	bytes admission.Table[auth.PublicKey]
}

type queuedRead struct {
	pbft.Reading
	point   message.ReadPoint
	cfg     *message.Config // of the epoch in which it passed the read barrier
	arrived message.Ticks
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

func (s *readQueue) empty() bool { return s.reads.Len() == 0 }

// add reports whether the read is in the queue afterwards.
func (s *readQueue) add(q queuedRead) bool {
	if slices.ContainsFunc(s.reads.Of(q.Client), func(other queuedRead) bool { return other.repeats(q.Reading) }) {
		return true
	}
	own, size := s.bytes.Of(q.Client), q.size()
	limit, ownLimit := readQueueBytes/2, clientReadBytes
	if own == 0 {
		limit = readQueueBytes
	}
	if own == s.bytes.Total() {
		ownLimit = loneReadBytes
	}
	if s.bytes.Total()+size > limit || own+size > ownLimit {
		return false
	}
	s.reads.Push(q.Client, q)
	s.bytes.Add(q.Client, size)
	return true
}

// removeFunc removes the reads for which done reports true.
func (s *readQueue) removeFunc(done func(*queuedRead) bool) {
	s.reads.RemoveFunc(func(q *queuedRead) bool {
		gone := done(q)
		if gone {
			s.bytes.Add(q.Client, -q.size())
		}
		return gone
	})
}

// next removes the oldest ready read of the first client in turn that has one.
func (s *readQueue) next(ready func(*queuedRead) bool) (q queuedRead, ok bool) {
	for client, reads := range s.reads.All() {
		for at := range reads {
			if ready(&reads[at]) {
				s.bytes.Add(client, -reads[at].size())
				return s.reads.Serve(client, at), true
			}
		}
	}
	return q, false
}
