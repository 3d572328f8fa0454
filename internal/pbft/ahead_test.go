package pbft

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// once is a judge for whom what executed here has executed.
type once struct{ r *Replica }

func (once) Due() int64 { return 0 }
func (once) Full() bool { return false }
func (o once) Judge(q *message.Request, _ int64) Admission {
	if o.r.store.Archived(q) {
		return Executed
	}
	return Admissible
}

// forward is a primary that proposes far ahead: in each slot one request, signed with a
// key of its own making.
type forward struct {
	*group
	offers map[message.Seq][3]*wire.Frame // a slot's pre-prepare, batch and request
}

func (l *forward) offer(seq message.Seq, size int) {
	stranger := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{77}, 32)))
	q := message.NewRequest(l.w.cfg, stranger, message.Request{Keyspace: []byte("x"), Session: message.SessionID{1}, Number: uint64(seq)}, [][]byte{make([]byte, size), make([]byte, max(size/3-16, 1))})
	b := l.w.plain(message.KindBatch, 65535, message.Encode(&message.Batch{Time: l.wall, Requests: []wire.Digest{q.Frame().Digest()}}))
	l.offers[seq] = [3]*wire.Frame{l.w.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: seq, Digest: b.Digest()})), b, q.Frame()}
}

func (l *forward) say(seq message.Seq, part int, to ...int) {
	for _, id := range to {
		l.give(0, id, l.offers[seq][part])
	}
}

// TestBodiesSentFarAhead: a primary, with a key that it made itself, proposes slots far
// ahead, each with a body of 2 MiB, and lets small ones execute one after the other below
// them, so that nobody's timer runs out. Two replicas have prepared them when it falls
// silent; the third has to fetch every body before anything new executes [I7, I9].
func TestBodiesSentFarAhead(t *testing.T) {
	testenv.FullTier(t)
	g := newGroup(t, nil, 10_000_000)
	for _, r := range g.all {
		r.judge = once{r}
	}
	g.all[0] = nil // its frames are made by hand
	w := g.w
	l := forward{group: g, offers: map[message.Seq][3]*wire.Frame{}}
	const small, size = 64, 3 << 19 // 1.5 MiB and a third of that: 2 MiB
	g.run(1)
	for _, seq := range []message.Seq{32, 64} { // stepping stones: votes run ahead of the log by W
		l.offer(seq, 10)
		for part := range 3 {
			l.say(seq, part, 1, 2, 3)
		}
		g.run(1)
	}
	big := message.Seq(small + 1)
	l.offer(1, 10)
	l.say(1, 0, 1, 2, 3)
	for seq := message.Seq(1); seq < small-1; seq++ {
		next := seq + 1
		if next == 32 {
			next++
		}
		if seq == 32 {
			continue
		}
		l.offer(next, 10)
		l.say(next, 0, 1, 2, 3)
		l.say(seq, 1, 1, 2, 3)
		l.say(seq, 2, 1, 2, 3)
		for range 8 {
			if big <= g.all[1].log.low+w.cfg.Params.Log {
				if _, offered := l.offers[big]; !offered {
					l.offer(big, size)
					l.say(big, 0, 1, 2)
					l.say(big, 1, 1, 2)
				}
				if !g.all[1].store.Wants(message.KindRequest, l.offers[big][2].Digest()) {
					break // not asked for: it would only be pending
				}
				l.say(big, 2, 1, 2)
				delete(l.offers, big)
				big++
			}
		}
		g.run(40)
		if g.all[1].view > 0 {
			break
		}
	}
	for id := 1; id < 4; id++ {
		held := g.all[id].store.Usage().RequestBytes
		if held > 200<<20 {
			t.Errorf("I7: replica %d holds %d MiB of bodies of one stranger", id, held>>20)
		}
	}
	// The liar is silent from here on.
	if took := g.answers(w.request(1, 10)); took > 1000 {
		t.Errorf("I9: a request of a correct client took %d s", took/100)
	}
}

// answers gives a request to all but replica 0, and returns how long it takes until two
// have executed it.
func (g *group) answers(q *message.Request) message.Ticks {
	for id := 1; id < 4; id++ {
		g.step(id, Received{FromClient, g.w.msg(g.t, q.Frame())})
		g.step(id, Flush{})
	}
	began := g.now
	for g.now-began < 20_000 {
		g.run(1)
		done := 0
		for id := 1; id < 4; id++ {
			if g.all[id].store.Archived(q) {
				done++
			}
		}
		if done > 1 {
			break
		}
	}
	return g.now - began
}

// TestLaggardVotes: a replica was away for some thousand small slots, which the others
// still keep. It is back, and in that moment the liar sends nothing but statuses any more:
// the three that are left, all correct and connected, go on at once, not after the late one
// has executed all that it missed [I9].
func TestLaggardVotes(t *testing.T) {
	g := newGroup(t, nil, 10_000_000)
	away := 3
	g.drop = func(from, to int, _ message.Kind) bool { return from == away || to == away }
	const slots = 6000
	for n := range uint64(slots) {
		for id := range 3 {
			g.step(id, Received{FromClient, g.w.msg(t, g.w.request(n+1, 10).Frame())})
			g.step(id, Flush{})
		}
		g.run(1)
	}
	const liar = 0 // from here on it sends but statuses
	g.drop = func(from, _ int, kind message.Kind) bool { return from == liar && kind != message.KindStatus }
	for id := range g.all {
		for to := range g.all {
			if id != to && g.all[id] != nil {
				g.step(id, LinkUp{to})
			}
		}
	}
	q := g.w.request(slots+1, 10)
	for _, id := range []int{1, 2, 3} {
		g.step(id, Received{FromClient, g.w.msg(t, q.Frame())})
		g.step(id, Flush{})
	}
	began := g.now
	for g.now-began < 20_000 && (!g.all[2].store.Archived(q) || !g.all[1].store.Archived(q)) {
		g.run(1)
	}
	if took := g.now - began; took > 1000 {
		t.Errorf("I9: a request of a correct client took %d.%d s", took/100, took%100/10)
	}
}
