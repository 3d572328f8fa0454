package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// trickling is four replicas that answer in one tick, except that replica 0 takes its time.
type trickling struct {
	*driven
	result, digest message.Ticks // that replica 0 takes for each
	frames         []trickled
}

type trickled struct {
	from       int
	began, due message.Ticks
	deliver    func()
}

func (g *trickling) post(from int, full bool, deliver func()) {
	took := message.Ticks(1)
	if from == 0 && full {
		took = g.result
	} else if from == 0 {
		took = g.digest
	}
	g.frames = append(g.frames, trickled{from, g.now, g.now + took, deliver})
}

func (g *trickling) serve(id int, m *message.Message) {
	var w wire.Writer
	message.EncodeResults(&w, make([]byte, 20<<10))
	digest, result := message.ResultDigest(w.B), map[bool][]byte{true: w.B}
	if q, ok := m.Read(); ok {
		full := len(w.B) <= q.Longest(id)
		a := &message.ReadAnswer{Nonce: q.Nonce, Items: []message.ReadItem{{Digest: digest, Full: full, Result: result[full]}}}
		g.post(id, full, func() { g.ReceiveRead(id, a, &g.out) })
	} else if q, ok := m.Request(); ok {
		full := id == Designated(q.Session, q.Number, 4)
		p := &message.Reply{Session: q.Session, Number: q.Number, Seq: 1, Digest: digest, Full: full, Result: result[full]}
		g.post(id, full, func() { g.Receive(id, p, &g.out) })
	}
}

func (g *trickling) tick(t *testing.T) {
	g.Flush(&g.out)
	for _, s := range g.out.Sends {
		m, err := message.Decode(g.cfg, s.Frame)
		if err != nil {
			t.Fatal(err)
		}
		for id := range 4 {
			if s.To == message.ToAll || s.To == id {
				g.serve(id, m)
			}
		}
	}
	g.out.Sends = nil
	g.Clock(g.now+1, &g.out)
	g.frames = slices.DeleteFunc(g.frames, func(f trickled) bool {
		if f.due > g.now {
			g.Arriving(f.from, g.now-f.began)
			return false
		}
		f.deliver()
		return true
	})
}

// A replica that ends each answer just before others would be asked delays few of them.
func TestReplicaThatTricklesInTimeIsAvoided(t *testing.T) {
	const calls, timeout = 200, 500
	op := []byte("get")
	for name, call := range map[string]func(*trickling, uint64, Horizon){
		"pages": func(g *trickling, token uint64, after Horizon) {
			g.Ask(Read{Token: token, Op: op, Deadline: g.now + timeout, Page: true, After: after})
		},
		"reads": func(g *trickling, token uint64, _ Horizon) {
			g.Ask(Read{Token: token, Op: op, Deadline: g.now + timeout})
		},
		"requests": func(g *trickling, token uint64, _ Horizon) { g.Submit(token, op, g.now+timeout) },
	} {
		for _, g := range []*trickling{{result: 240, digest: 1}, {result: 20, digest: 1}, {result: 1, digest: 10}} {
			g.driven = newDriven()
			var after Horizon
			for token := range uint64(calls) {
				for call(g, token+1, after); len(g.out.Done) == 0; {
					g.tick(t)
				}
				if d := g.out.Done[0]; d.Outcome != OutcomeDone {
					t.Fatalf("%s: call %d: %+v", name, token, d)
				}
				after, g.out.Done = g.out.Done[0].Horizon, nil
			}
			if g.now > calls+2*(g.result+g.digest) {
				t.Errorf("%d %s take %d ticks if one replica takes %d for a result and %d for a digest", calls, name, g.now, g.result, g.digest)
			}
		}
	}
}
