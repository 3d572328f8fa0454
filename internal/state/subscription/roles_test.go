package subscription

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// slowLink carries the frames that have events to one watcher. The replicas share its rate equally.
type slowLink struct {
	g      *group
	w      *watcher
	rate   int        // bytes a tick
	queues [][]letter // by seat
	done   []int      // by seat: bytes of the first frame
	frames int
}

func newSlowLink(g *group, w *watcher, rate int) *slowLink {
	l := &slowLink{g: g, w: w, rate: rate, queues: make([][]letter, len(g.replicas)), done: make([]int, len(g.replicas))}
	for _, r := range g.replicas {
		r.tamper = func(u *Update) []*Update {
			if len(u.Revisions) == 0 && len(l.queues[r.seat]) == 0 {
				return []*Update{u}
			}
			l.frames += min(len(u.Revisions), 1)
			l.queues[r.seat] = append(l.queues[r.seat], letter{r.seat, u.Frame(Header(g.cfg, r.seat)), u.Nonce})
			return nil
		}
	}
	return l
}

// drain lets time pass until the link is empty.
func (l *slowLink) drain() {
	for {
		busy := len(slices.DeleteFunc(slices.Clone(l.queues), func(q []letter) bool { return len(q) == 0 }))
		if busy == 0 {
			return
		}
		for seat, queue := range l.queues {
			if len(queue) == 0 {
				continue
			}
			l.w.Arriving(seat, l.g.now)
			if l.done[seat] += l.rate / busy; l.done[seat] >= len(queue[0].frame.Body) {
				l.g.toClient, l.queues[seat], l.done[seat] = append(l.g.toClient, queue[0]), queue[1:], 0
			}
		}
		l.g.exchange()
		l.g.wait(1)
	}
}

// On a slow link every sender is late. Each change would send the events once more.
func TestASlowLinkChangesTheSenderOnlyFTimes(t *testing.T) {
	for _, n := range []int{4, 7} {
		g := newGroup(t, n)
		w := g.watch("k")
		link := newSlowLink(g, w, (1<<20)/(8*second))
		const events = 3
		for range events {
			g.slot(put("k", 1<<20))
			link.drain()
			w.check(g.revision())
		}
		if f := g.cfg.Size().F(); link.frames != events+f {
			t.Errorf("%d events were sent %d times with f = %d", events, link.frames, f)
		}
	}
}

func TestLateSendersBuyALiarNoTime(t *testing.T) {
	for _, hiccups := range []int{1, 9} {
		t.Run(fmt.Sprint(hiccups), func(t *testing.T) {
			g := newGroup(t, 4)
			w := g.watch("k")
			for range hiccups { // a correct sender lags, and sends only the first of two events in time
				r := g.replicas[w.roles.sender()]
				r.lagging = true
				g.slot(put("k", 1))
				g.slot(put("k", 1))
				g.wait(senderPatience - 2)
				rest := r.missed[1]
				r.missed, r.lagging = r.missed[:1], false
				r.execute(nil)
				w.ticksUntil(g.revision())
				r.execute(rest)
			}
			liar, old := g.replicas[w.roles.sender()], forged(1)
			liar.tamper = func(u *Update) []*Update {
				u.Revisions = []Revision{old}
				return []*Update{u}
			}
			g.slot(put("k", 1))
			for ticks := 0; w.upTo < g.revision(); ticks++ {
				if ticks > second {
					t.Fatal("the liar delays the event for over a second")
				}
				w.Arriving(liar.seat, g.now)
				g.wait(1)
			}
			w.check(g.revision())
		})
	}
}

// Many gateways that watch a heartbeat need little work, and must leave the rest to one that watches much.
func TestLightSubscribersLeaveTheirShareToABusyOne(t *testing.T) {
	g := newGroup(t, 1)
	busy := g.watch("k", withPrevious)
	for i := range 100 {
		g.watch("beat", withKey(auth.PublicKey{7, byte(i)}))
	}
	for tick := range second {
		g.slot(append([]kv.Op{put("beat", 1)}, slices.Repeat([]kv.Op{put("k", 3000)}, 10)...)...)
		g.wait(1)
		if debt := g.replicas[0].hub.accounts.of(alice).debt; debt != 0 || busy.upTo != g.revision() {
			t.Fatalf("at tick %d the busy subscriber has a debt of %d, and has reached revision %d of %d", tick, debt, busy.upTo, g.revision())
		}
	}
}

func TestRolesFollowTheirMembersIntoTheNextEpoch(t *testing.T) {
	r := roles{size: 4, order: []int{2, 0, 3, 1}, activeAt: []message.Ticks{10, 11, 12, 13}}
	r.reseat([]int{0, 1, -1, 2}, 7) // the sender leaves, and four members join
	if !slices.Equal(r.order, []int{0, 2, 1, 3, 4, 5, 6}) || !slices.Equal(r.activeAt, []message.Ticks{10, 11, 13, 0, 0, 0, 0}) || r.of(1) != PromptWitness {
		t.Errorf("the roles are %+v", r)
	}
}
