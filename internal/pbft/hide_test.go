package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// lying is a timed group whose first primary lies.
type lying struct {
	*timed
	asked []wire.Digest // what clients asked it
	next  message.Seq
	other *world // has the key of an accomplice
	made  uint64
}

func newLying(t *testing.T) *lying {
	l := &lying{timed: newTimed(t), other: newUnverifiedWorld(5), made: 1 << 40}
	l.run(1, 1)
	l.next = l.all[0].log.next
	l.liar = func(in Input) {
		if m, ok := in.(Received); ok && m.From == FromClient {
			l.asked = append(l.asked, m.Message.Frame.Digest())
		}
	}
	return l
}

// every does something again and again, as long as the view lasts.
func (l *lying) every(time int, do func()) {
	if l.all[1].view == 0 {
		do()
		l.after(time, func() { l.every(time, do) })
	}
}

// take returns up to 4 of the requests, once they are so old.
func (l *lying) take(age int) func() []wire.Digest {
	since := l.now
	return func() (out []wire.Digest) {
		if len(l.asked) == 0 {
			since = l.now
		} else if l.now-since >= age {
			out, l.asked, since = l.asked[:min(len(l.asked), 4)], l.asked[min(len(l.asked), 4):], l.now
		}
		return out
	}
}

func (l *lying) clockNow() int64 { return 10_000 + int64(l.now/10) }

// propose sends a proposal to some of the others.
func (l *lying) propose(seq message.Seq, time int64, to []int, requests ...wire.Digest) {
	f := wire.Encode(message.Header(l.cfg, message.KindBatch, wire.NoAuthor), message.Encode(&message.Batch{Time: time, Requests: requests}))
	for _, id := range to {
		l.post(0, message.Send{To: id, Frame: f})
		l.post(0, message.Send{To: id, Frame: l.signed(message.KindPrePrepare, 0, message.Encode(message.Vote{Seq: seq, Digest: f.Digest()}))})
	}
}

var (
	others = []int{1, 2, 3}
	two    = [][]int{{1, 2}, {2, 3}, {1, 3}}
)

// hiding are ways of a primary to be slow behind what else it orders.
var hiding = map[string]func(l *lying){
	"fills its slots with old requests": func(l *lying) {
		old, take := slices.Repeat([]wire.Digest{l.request(1, 1).Frame().Digest()}, 60), l.take(600)
		l.every(100, func() {
			l.propose(l.next, l.clockNow(), others, append(take(), old...)...)
			l.next++
		})
	},
	"leaves out a slot before a full one": func(l *lying) {
		old, take := slices.Repeat([]wire.Digest{l.request(1, 1).Frame().Digest()}, 60), l.take(0)
		l.every(2000, func() {
			l.propose(l.next+1, l.clockNow(), others, old...)
			l.after(1900, func() {
				l.propose(l.next, l.clockNow(), others, take()...)
				l.next += 2
			})
		})
	},
	"proposes times of later": func(l *lying) {
		take := l.take(0)
		l.every(100, func() {
			l.propose(l.next, l.clockNow()+400+l.cfg.Params.TimeBound, others, take()...)
			l.next++
		})
	},
	"fills the window with empty slots": func(l *lying) {
		take := l.take(4300)
		l.every(10, func() {
			for r := l.all[1]; l.next <= min(r.exec.ordered+r.p.Window+6, r.log.high()); l.next++ {
				to := others
				if l.next%32 == 0 {
					to = two[0]
				}
				l.propose(l.next, 10_000+int64(l.now/10_000*1000), to, take()...)
			}
		})
	},
	"has the slots before a full one fetched": func(l *lying) {
		take, last, turn := l.take(0), l.next-1, 0
		l.every(1, func() {
			done := max(l.all[1].exec.ordered, l.all[2].exec.ordered, l.next-1)
			if last <= done && len(l.asked) > 0 {
				last = done + 31
				l.propose(last, l.clockNow(), others, take()...)
			}
			if l.next < last && l.next == max(l.all[1].exec.ordered, l.all[2].exec.ordered)+1 {
				l.propose(l.next, l.clockNow(), two[turn%3])
				l.next, turn = l.next+1, turn+1
			} else if l.next == last && l.all[1].exec.ordered >= last {
				l.next++
			}
		})
	},
	"is quick with an accomplice": func(l *lying) {
		take := l.take(750)
		l.every(10, func() {
			var quick []wire.Digest
			for range 3 {
				l.made++
				l.seen[l.made] = 100 // its client asks for no more
				q := message.NewRequest(l.cfg, l.other.client, message.Request{Keyspace: []byte("k"), Number: l.made}, [][]byte{{1}})
				quick = append(quick, q.Frame().Digest())
				for _, id := range others {
					l.after(1, func() { l.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}}) })
				}
			}
			l.after(3, func() {
				l.propose(l.next, l.clockNow(), others, append(take(), quick...)...)
				l.next++
			})
		})
	},
}

// A slow primary hides it behind nothing else that it orders [I9].
func TestSlowPrimaryHidesNothing(t *testing.T) {
	testenv.FullTier(t)
	for name, lie := range hiding {
		l := newLying(t)
		lie(l)
		before := l.done
		if l.run(1, 3); l.all[1].view != 1 {
			t.Errorf("I9: a primary that %s: view %d after 3 s, %d requests", name, l.all[1].view, l.done-before)
		}
	}
}

// A slow primary is not excused because a client has more requests than there is room for:
// it is the primary that makes them pile up [I9].
func TestSlowPrimaryHidesBehindItsQueue(t *testing.T) {
	testenv.FullTier(t)
	for _, callers := range []int{40, 100} {
		l := newLying(t)
		since, made := map[wire.Digest]int{}, map[uint64]*message.Request{}
		var queue []wire.Digest
		l.every(1000, func() { // a client sends again what is not answered
			for number := uint64(1); number <= l.number; number++ {
				if l.seen[number] >= 2 {
					delete(made, number)
					continue
				}
				q := made[number]
				if q == nil {
					q = l.request(number, 1)
					made[number] = q
				}
				for id := range l.all {
					l.after(2, func() {
						if id == 0 || l.all[id].screenRequest(q) == VerdictAccept {
							l.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
						}
					})
				}
			}
		})
		l.every(100, func() { // orders each request 400 ms after it came
			for _, d := range l.asked {
				if since[d] == 0 {
					since[d], queue = l.now, append(queue, d)
				}
			}
			l.asked = nil
			n := 0
			for n < len(queue) && n < 60 && l.now-since[queue[n]] >= 4000 {
				n++
			}
			if n > 0 {
				l.propose(l.next, l.clockNow(), others, queue[:n]...)
				l.next, queue = l.next+1, queue[n:]
			}
		})
		done, left := 0, 0
		for ; left < 15 && l.all[1].view == 0; left++ {
			done += l.run(callers, 1)
		}
		t.Logf("%d callers: %d requests in %d s, views %d %d %d", callers, done, left, l.all[1].view, l.all[2].view, l.all[3].view)
		if l.all[1].view == 0 {
			t.Errorf("I9: %d callers, each request is held for 400 ms: after 15 s the primary is still there", callers)
		}
	}
}

// A client with more requests than there is room for, some of which it keeps from the
// primary, and others from the backups, does not have correct primaries changed all the time.
func TestCrowdedClientDeposesNobody(t *testing.T) {
	testenv.FullTier(t)
	for _, split := range []bool{false, true} {
		g := newTimed(t)
		g.disk = func(int) int { return 300 }
		views, made := map[message.View]bool{}, map[uint64]*message.Request{}
		var again func()
		again = func() {
			for number := uint64(1); number <= g.number; number++ {
				if g.seen[number] >= 2 {
					delete(made, number)
					continue
				}
				q := made[number]
				if q == nil {
					q = g.request(number, 1)
					made[number] = q
				}
				for id, r := range g.all {
					if split && (number%2 == 0) != (id == g.cfg.Primary(g.all[1].view)) || r.screenRequest(q) != VerdictAccept {
						continue
					}
					g.step(id, Received{FromClient, message.Verified{Message: message.New(q.Frame(), q)}})
				}
			}
			views[g.all[1].view] = true
			g.after(1000, again)
		}
		g.asks = func(to int, number uint64) int {
			if split && (number%2 == 0) != (to == g.cfg.Primary(g.all[1].view)) {
				return -1
			}
			return 2
		}
		again()
		done := g.run(200, 16)
		t.Logf("split %v: %d requests, view %d", split, done, g.all[1].view)
		if g.all[1].view > 2 {
			t.Errorf("I9: split %v: view %d after 16 s", split, g.all[1].view)
		}
	}
}
