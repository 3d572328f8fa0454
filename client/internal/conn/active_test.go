package conn

import (
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// idleLoops lists so many loops, as if each had been used.
func idleLoops(t *testing.T, count int) *Router {
	r := testLoop(t).r
	for i := range count {
		s := r.Bind(Binding{Keyspace: fmt.Sprint("shard ", i)})
		s.schedule()
	}
	r.round()
	if len(r.loops) != count {
		t.Fatalf("%d of %d loops are listed", len(r.loops), count)
	}
	return r
}

func TestRoundsLookOnlyAtLoopsWithWork(t *testing.T) {
	r := idleLoops(t, 100)
	if len(r.active) != 0 {
		t.Fatalf("%d idle loops are active", len(r.active))
	}
	caller := r.loops[42]
	caller.s.hand(&Call{Op: []byte("op"), deadline: 1 << 20, done: make(chan Outcome, 1)})
	r.round()
	if wake, _ := r.round(); !wake || len(r.active) != 1 || r.active[0] != caller {
		t.Errorf("with one call, %d loops are active, and the wish for the clock is %v", len(r.active), wake)
	}
}

func TestOnlyTheFirstAnswerOfASessionSearchesTheLoops(t *testing.T) {
	r := idleLoops(t, 100)
	l := r.loops[42]
	q := l.send(t, &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)})
	answer := (&message.Reply{Session: q.Session, Number: q.Number, Status: message.Busy}).Frame(l.m.Config, 0)
	if r.loopOf(answer) != l || !l.active {
		t.Fatal("the first answer has not scheduled its loop")
	}
	r.loops = nil
	if r.loopOf(answer) != l {
		t.Error("the second answer needs the list of loops")
	}
	r.evict(time.Now())
	if r.loopOf(answer) != nil {
		t.Error("an answer finds a loop that was evicted")
	}
}

func TestAnswerFindsItsSessionWhenAnotherHasTheSameHighBits(t *testing.T) {
	r := idleLoops(t, 2)
	l, other := r.loops[0], r.loops[1]
	q := l.send(t, &Call{Op: []byte("op"), deadline: 1000, done: make(chan Outcome, 1)})
	answer := (&message.Reply{Session: q.Session, Number: q.Number, Status: message.Busy}).Frame(l.m.Config, 0)
	r.loopOf(answer)
	for high := range r.owners {
		r.owners[high] = other
	}
	if r.loopOf(answer) != l {
		t.Error("the answer has gone to the other session")
	}
}

// The session still has to learn what became of the request's number.
func TestLoopStaysActiveForTheRequestOfACallThatTimedOut(t *testing.T) {
	r := idleLoops(t, 1)
	l := r.loops[0]
	l.send(t, &Call{Op: []byte("op"), deadline: r.now() + 10, done: make(chan Outcome, 1)})
	r.began = r.began.Add(-20 * Tick)
	l.schedule()
	r.round()
	if wake, _ := r.round(); !wake || !l.active || len(l.calls) > 0 {
		t.Errorf("with %d calls, the loop's activity is %v, and the wish for the clock is %v", len(l.calls), l.active, wake)
	}
}
