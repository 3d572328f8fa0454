package conn

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	repeatPause = 100 * time.Millisecond // before a question is sent again
	surveyTail  = time.Second            // waited for the last replicas, once f+1 agree
)

// poll says how every member is asked.
type poll struct {
	// question returns the ID of the answers of one epoch's members, and the frame for each
	// seat. A seat whose frame is nil is not asked.
	question func(cfg *message.Config) (id questionID, frame func(seat int) []byte)
	// pause is the time after which members that have not answered are asked again; 0: never.
	pause time.Duration
	// enough, unless nil, reports whether the other members get only grace to answer.
	enough func(answers []Answer, size quorum.Size) bool
	grace  time.Duration
	// ordered marks a request that the members must order. It is repeated to all of them, with
	// a pause that doubles, and is awaited until there are enough answers.
	ordered bool
}

// askAll returns the members' answers by seat, once all that are connected have answered, the
// grace is over, ctx ends or the router closes. A question that is repeated also waits for links
// that are still on their first attempt. It starts again if the members change.
func (s *Keyspace) askAll(ctx context.Context, p poll) []Answer {
	m, qs := s.Members(), &s.Router.questions
	id, frame := p.question(m.Config)
	q := qs.open(id, len(m.Peers))
	defer qs.close(id)
	sent, failures := make([]bool, len(m.Peers)), make([]string, len(m.Peers))
	for seat, peer := range m.Peers {
		failures[seat] = peer.failed().text
	}
	var repeat, late <-chan time.Time
	for pause, send, over := p.pause, true, false; ; {
		answers, waiting := qs.answers(q), false
		for seat, peer := range m.Peers {
			a := &answers[seat]
			if send && (p.ordered || !a.arrived()) {
				if raw := frame(seat); raw != nil && peer.Send(raw) {
					sent[seat] = true
				}
			}
			a.Sent, a.Failure = sent[seat], failures[seat]
			mayAnswer := a.Sent && peer.Connected() || p.pause > 0 && (peer.onFirstAttempt() || peer.Connected())
			waiting = waiting || !a.arrived() && mayAnswer
		}
		if !over && s.Members() != m {
			return s.askAll(ctx, p)
		}
		enough := p.enough != nil && p.enough(answers, m.Config.Size())
		if over || !waiting && (enough || !p.ordered) {
			return answers
		}
		if enough && late == nil {
			late = time.After(p.grace)
		}
		if send && pause > 0 {
			repeat = time.After(pause)
		}
		send = false
		select {
		case <-q.news:
		case <-repeat:
			send = true
			if p.ordered {
				pause *= 2
			}
		case <-late:
			over = true
		case <-ctx.Done():
			over = true
		case <-s.Router.stop:
			over = true
		}
	}
}

// Probe asks every member once for a report. If wanted is not nil, it asks only those
// from which it wants evidence, by seat.
func (s *Keyspace) Probe(ctx context.Context, wanted [][]wire.Digest) []Answer {
	return s.askAll(ctx, poll{question: func(cfg *message.Config) (questionID, func(int) []byte) {
		nonce := rand.Uint64()
		return reportID(cfg, nonce), func(seat int) []byte {
			probe := message.Probe{Nonce: nonce}
			if wanted != nil {
				if seat >= len(wanted) || len(wanted[seat]) == 0 {
					return nil
				}
				probe.Wanted = wanted[seat]
			}
			return probe.Frame(cfg).Raw()
		}
	}})
}

// Query sends op to every member as a read of the cluster keyspace, for at most the router's
// timeout. Once a quorum has answered, it waits at most grace for the others.
func (s *Keyspace) Query(ctx context.Context, op []byte, grace time.Duration) []Answer {
	ctx, cancel := sshagent.WithTimeout(ctx, s.Router.Timeout)
	defer cancel()
	return s.askAll(ctx, poll{question: queryOf(op), pause: repeatPause, enough: quorumAnswered, grace: grace})
}

// queryOf returns the poll.question that reads op in the cluster keyspace.
func queryOf(op []byte) func(*message.Config) (questionID, func(int) []byte) {
	return func(cfg *message.Config) (questionID, func(int) []byte) {
		read := message.Read{Nonce: rand.Uint64(), Full: message.FullFromAll, Keyspace: pbft.ClusterKeyspace, Ops: [][]byte{op}}
		return readID(cfg, read.Nonce), toAll(read.Frame(cfg))
	}
}

// Survey has operations executed one after the other in a session of their own, and returns
// every member's reply to each.
func (s *Keyspace) Survey(ctx context.Context, ops [][]byte) [][]Answer {
	session, out := newSession(), make([][]Answer, len(ops))
	if s.CheckVersion(ctx) != nil {
		return slices.Repeat([][]Answer{make([]Answer, len(s.Members().Peers))}, len(ops))
	}
	for i, op := range ops {
		request := message.Request{Keyspace: s.Name, Session: session, Number: uint64(i) + 1, Acked: uint64(i)}
		question := func(cfg *message.Config) (questionID, func(int) []byte) {
			return replyID(cfg, session, request.Number), toAll(message.NewRequest(cfg, s.Router.Signer, request, [][]byte{op}).Frame())
		}
		out[i] = s.askAll(ctx, poll{question: question, pause: repeatPause, enough: weakQuorumAgrees, grace: surveyTail, ordered: true})
	}
	return out
}

func toAll(f *wire.Frame) func(int) []byte { return func(int) []byte { return f.Raw() } }

func quorumAnswered(answers []Answer, size quorum.Size) bool {
	count := 0
	for _, a := range answers {
		if a.arrived() {
			count++
		}
	}
	return count >= size.Quorum()
}

func weakQuorumAgrees(answers []Answer, size quorum.Size) bool {
	agreed, _ := Agreed(answers, size.Weak())
	return agreed != nil
}

func note(a *Answer, p *message.Reply, after time.Duration) {
	if p.Status == message.Done && p.Full && message.ResultDigest(p.Result) != p.Digest {
		a.Disputed = true
	}
	if a.Reply == nil || a.Reply.Status == message.NoSpace { // which says nothing of what the others order
		a.Reply, a.After = p, after
	} else if p.Status != message.NoSpace && !same(a.Reply, p) {
		a.Disputed = true
	}
}

// same reports whether two replies vouch for one outcome.
func same(a, b *message.Reply) bool {
	return a.Status == b.Status && (a.Status != message.Done || a.Seq == b.Seq && a.Digest == b.Digest)
}

// Agreed is the outcome that at least weak replicas vouch for, and the
// replicas that said otherwise; nil if there is none yet.
func Agreed(answers []Answer, weak int) (agreed *message.Reply, liars []int) {
	for _, a := range answers {
		if a.Reply == nil {
			continue
		}
		votes := 0
		for _, b := range answers {
			if b.Reply != nil && same(a.Reply, b.Reply) {
				votes++
			}
		}
		if votes >= weak {
			agreed = a.Reply
			break
		}
	}
	for id, a := range answers {
		if a.Disputed || agreed != nil && agreed.Status == message.Done && a.Reply != nil && a.Reply.Status == message.Done && !same(agreed, a.Reply) {
			liars = append(liars, id)
		}
	}
	return agreed, liars
}
