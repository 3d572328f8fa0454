package conn

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/transport"
)

// Relays returns the nodes through which to ask the members, or none while the client talks to them itself.
// It picks up to f+1 at random, so that those which withhold answers cannot stop every attempt.
func (s *Keyspace) Relays(m *Members) []*Peer {
	s.Router.routing.Lock()
	defer s.Router.routing.Unlock()
	peers := s.Router.candidates(m, true)
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	return peers[:min(len(peers), m.Config.Size().Weak())]
}

// AskThrough has a node pass a control message to all members, and repeats that until ctx ends or the
// router's timeout has passed. It calls answered once for each member that has signed an answer to it.
func (s *Keyspace) AskThrough(ctx context.Context, via *Peer, m *Members, body control.Message, answered func(seat int, answer control.Message)) {
	r, cfg := s.Router, m.Config
	ctx, cancel := sshagent.WithTimeout(ctx, r.Timeout)
	defer cancel()
	id := questionID{kind: control.Kind, members: cfg, link: via.Link, nonce: rand.Uint64()}
	q := r.questions.open(id, len(cfg.Members))
	defer r.questions.close(id)
	question := control.Packet{Group: cfg.Group, Nonce: rand.Uint64(), Body: body}.Frame(cfg.Cluster)
	frame := control.Packet{Group: cfg.Group, Nonce: id.nonce, Body: control.NewForward(r.Signer, via.key, question)}.Frame(cfg.Cluster).Raw()
	opened := make([]bool, len(cfg.Members))
	pause, repeat := 3*repeatPause, time.After(0)
	for {
		select {
		case <-repeat:
			via.Send(frame)
			repeat, pause = time.After(pause), 2*pause
		case <-q.news:
		case <-ctx.Done():
			return
		case <-r.stop:
			return
		}
		for seat, a := range r.questions.answers(q) {
			signed, ok := a.control.(*control.SignedAnswer)
			if !ok || opened[seat] {
				continue
			}
			opened[seat] = true
			if answer := openAnswer(signed, r.Signer.Public(), question); answer != nil {
				answered(seat, answer)
			}
		}
	}
}

// openAnswer returns the message that a member has signed for this client and question, or nil.
func openAnswer(a *control.SignedAnswer, client auth.PublicKey, question *wire.Frame) control.Message {
	if a.Client != client || a.Question != question.Digest() {
		return nil
	}
	f := a.Open(auth.Ed25519{})
	if f == nil {
		return nil
	}
	p, err := control.Decode(question.Cluster, f)
	if err != nil {
		return nil
	}
	return p.Body
}

// receiveRelayed files an answer for AskThrough, which verifies it. Each relay has its own
// question, so a forged answer displaces only one that the same node could have withheld.
func (r *Router) receiveRelayed(link *transport.Link, p control.Packet, a *control.SignedAnswer) {
	g := r.table.Group(p.Group)
	if g == nil {
		return
	}
	if seat := g.Seat(a.Member); seat >= 0 {
		r.questions.deliver(questionID{kind: control.Kind, members: g.Config, link: link, nonce: p.Nonce}, seat, Answer{control: a})
	}
}
