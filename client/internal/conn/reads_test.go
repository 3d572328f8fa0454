package conn

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// answersToEnd returns how many equal answers end a stale read. All replicas answer it.
func (l *loop) answersToEnd(t *testing.T) (count int) {
	t.Helper()
	k := &Call{Op: []byte("op"), Read: true, MaxAge: time.Hour, began: l.r.instant(), deadline: 1000, done: make(chan Outcome, 1)}
	l.start(k)
	l.flush(l.core)
	m, err := message.Decode(l.m.Config, l.eff.Sends[0].Frame)
	if err != nil {
		t.Fatal(err)
	}
	q, _ := m.Read()
	item := message.ReadItem{Kind: message.ReadRows, Full: true, Result: []byte("rows"), Digest: message.ResultDigest([]byte("rows"))}
	for from := range l.m.Config.Members {
		if len(k.done) == 0 {
			count++
		}
		l.answers = []readAnswer{{from, &message.ReadAnswer{Nonce: q.Nonce, Seq: 10, Items: []message.ReadItem{item}}}}
		l.step(l.core, 0, nil)
	}
	return count
}

func TestNewRoutesAndLostRepliesEndAHorizon(t *testing.T) {
	for name, event := range map[string]func(*Router){
		"a change of routes": func(r *Router) { r.table.Replace(r.table.Clone()) },
		"a lost reply":       (*Router).DiscardHorizons,
	} {
		l := testLoop(t)
		for range 2 {
			if first, second := l.answersToEnd(t), l.answersToEnd(t); first != 3 || second != 2 {
				t.Errorf("%s: a renewal ends on %d answers, and the next read on %d", name, first, second)
			}
			event(l.r)
		}
	}
}

// The client's own writes may be in the other group of the move.
func TestReadsOfAMovingKeyspaceNeedAQuorum(t *testing.T) {
	l, known := testLoop(t), testOptions(t, testGenesis(4)).Known
	source, target := *known.Groups[0], *known.Groups[0]
	source.Orders.Move = directory.Move{Number: 1, Target: 1, Ranges: source.Ranges}
	target.ID, target.Ranges = 1, nil
	moving := *known.Snapshot
	moving.Version, moving.Groups = 1, []*directory.Group{&source, &target}
	l.r.table.Adopt(&moving, known.Epoch)
	for range 2 {
		if got := l.answersToEnd(t); got != 3 {
			t.Errorf("a stale read ends on %d answers", got)
		}
	}
}

func TestAHeldReadLeavesWhenTheLingerEnds(t *testing.T) {
	l := testLoop(t)
	r := l.r
	l.schedule()
	r.batcher.answer(time.Now().Add(time.Hour), 64, 0)
	l.start(&Call{Op: []byte("op"), Read: true, deadline: 1000})
	l.unflushed = true
	linger := r.flush()
	if queued, _ := l.core.PendingReads(); linger == 0 || queued != 1 || !l.busy {
		t.Fatalf("the batcher waits %v for %d reads, and the wish for the clock is %v", linger, queued, l.busy)
	}
	r.batcher = batcher{}
	r.flush()
	if _, asked := l.core.PendingReads(); asked != 1 {
		t.Error("the read waits for further input")
	}
}
