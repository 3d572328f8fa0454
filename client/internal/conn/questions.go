package conn

import (
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// Answer is what one node has answered to a question outside a session. The kind of the
// question decides which of Reply, Read and Report is set; none is if no answer came.
type Answer struct {
	Sent    bool          // the question was handed to a connected link
	Failure string        // why the link was not connected at first, if that is known
	After   time.Duration // from the first sending until the answer came

	Reply    *message.Reply // its first outcome, or that it has no space
	Disputed bool           // it sent two different replies, or a result that its digest denies
	Read     *message.ReadAnswer
	Report   *message.Report
	control  control.Message
}

func (a *Answer) arrived() bool {
	return a.Reply != nil || a.Read != nil || a.Report != nil || a.control != nil
}

// questionID is what an answer must match. A question goes either to the members of one
// epoch, or over one link.
type questionID struct {
	kind    uint8 // of the answer's frame
	members *message.Config
	link    *transport.Link
	session message.SessionID // of a request
	nonce   uint64            // or the number of a request
}

// question collects answers. Each node has its own place, so that none can push out another's.
type question struct {
	asked   time.Time
	answers []Answer      // by seat, or one for a link; guarded by questions.mu
	news    chan struct{} // capacity 1
}

// questions hands answers to the callers that wait for them outside a session. The zero
// value is ready for concurrent use.
type questions struct {
	mu   sync.Mutex
	byID map[questionID]*question // one for each waiting caller
}

func (qs *questions) open(id questionID, nodes int) *question {
	q := &question{asked: time.Now(), answers: make([]Answer, nodes), news: make(chan struct{}, 1)}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.byID == nil {
		qs.byID = map[questionID]*question{}
	}
	qs.byID[id] = q
	return q
}

func (qs *questions) close(id questionID) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	delete(qs.byID, id)
}

// answers returns a copy of what has arrived.
func (qs *questions) answers(q *question) []Answer {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return slices.Clone(q.answers)
}

// deliver files a node's answer, and reports whether a caller waits for it. The first
// answer counts; a later reply can dispute it.
func (qs *questions) deliver(id questionID, seat int, a Answer) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byID[id]
	if q == nil {
		return false
	}
	a.After = time.Since(q.asked)
	switch place := &q.answers[seat]; {
	case a.Reply != nil:
		note(place, a.Reply, a.After)
	case place.arrived():
		return true
	default:
		*place = a
	}
	tell(q.news)
	return true
}

// notify wakes those who ask members, because the members or their links have changed.
func (qs *questions) notify() {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for id, q := range qs.byID {
		if id.link == nil {
			tell(q.news)
		}
	}
}

func replyID(cfg *message.Config, session message.SessionID, number uint64) questionID {
	return questionID{kind: uint8(message.KindReply), members: cfg, session: session, nonce: number}
}

func readID(cfg *message.Config, nonce uint64) questionID {
	return questionID{kind: uint8(message.KindReadAnswer), members: cfg, nonce: nonce}
}

func reportID(cfg *message.Config, nonce uint64) questionID {
	return questionID{kind: uint8(message.KindReport), members: cfg, nonce: nonce}
}
