package conn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/transport"
)

// Ten large calls wait for a cluster that answers one every 4 s, with a timeout of 5 s.
func TestTimeoutDoesNotCountTheQueue(t *testing.T) {
	for name, x := range map[string]struct {
		deadline      time.Duration // 0: none
		soon          bool
		answers, sent int
		end           message.Ticks
	}{
		"the caller waits":          {soon: true, answers: 10, sent: 10, end: 4000},
		"until its deadline":        {soon: true, deadline: 10 * time.Second, answers: 10, sent: 2, end: 1000},
		"the cluster stops":         {soon: true, deadline: time.Hour, answers: 3, sent: 4, end: 1700},
		"the timeout is the caller": {answers: 10, sent: 1, end: 500},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, ctx := testLoop(t), t.Context()
			if x.deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, x.deadline)
				defer cancel()
			}
			if x.soon {
				ctx = l.r.Soon(ctx)
			}
			for range 10 {
				k := &Call{Op: make([]byte, 200<<10), done: make(chan Outcome, 1)}
				k.deadline, k.limit = l.r.deadlines(ctx)
				l.start(k)
			}
			var last *message.Request
			sent, now := 0, message.Ticks(0)
			for {
				var replies []reply
				for from := 0; from < 2 && now%400 == 0 && last != nil && sent <= x.answers; from++ {
					replies = append(replies, reply{from, &message.Reply{Session: last.Session, Number: last.Number, Full: true, Digest: message.ResultDigest(nil)}})
				}
				if l.step(l.core, now, replies); len(l.calls) == 0 {
					break
				}
				l.postpone(now)
				if l.flush(l.core); len(l.eff.Sends) > 0 {
					m, _ := message.Decode(l.s.Members().Config, l.eff.Sends[0].Frame)
					last, _ = m.Request()
					sent++
				}
				now += 100
			}
			if sent != x.sent || now != x.end {
				t.Errorf("%s: %d calls were sent, and the last has ended after %d ticks", name, sent, now)
			}
		})
	}
}

// A login waits for its turn to hash between two operations.
func TestEachOperationGetsItsOwnTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := testLoop(t).r
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		ctx = r.Soon(ctx)
		<-time.After(time.Minute)
		if deadline, _ := r.deadlines(ctx); deadline != r.ticksAt(time.Now().Add(r.Timeout)) || ctx.Err() != nil {
			t.Errorf("the deadline is tick %d", deadline)
		}
	})
}

func TestArrivingProofIsAwaitedForHalfTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := testLoop(t).r
		source, other := &Peer{Link: new(transport.Link)}, &Peer{Link: new(transport.Link)}
		source.key[0] = 1
		r.pool.peers = []*Peer{source, other}
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		const step = 200 * time.Millisecond
		asked := time.Now()
		for arriving := true; arriving; arriving = r.Expects(ctx, source.Link, asked) {
			<-time.After(step)
			if r.arriving(transport.Key(source.key), time.Since(asked)); r.Expects(ctx, other.Link, asked) {
				t.Fatal("a silent node is awaited")
			}
		}
		if waited := time.Since(asked); waited != 2*time.Second+step {
			t.Errorf("it is awaited for %v", waited)
		}
		before := r.Receiving()
		if <-time.After(2 * time.Second); !before || r.Receiving() {
			t.Error("proofs must wait for each other while bytes arrive, and only then")
		}
	})
}
