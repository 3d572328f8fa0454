package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// This file makes transactions that want the same keys wait in line, instead of colliding again and again.
//
// A transaction has one "share" for each keyspace: the keys and operations that it sends there as a part. A
// keyspace refuses a part that meets a lock, and the whole attempt then fails, after it has cost slots in
// several groups. With retries alone, most attempts on a hot key would be wasted, and an unlucky call could
// time out while others keep winning. So a call waits for its "turn" before an attempt:
//
//  1. It waits for the earlier calls of its own connection that conflict with it (awaitCallers). The connection
//     keeps that line in memory. If one of those calls keeps it waiting for 2 s, it stops waiting for all of
//     them.
//  2. Once it has met a conflict in a keyspace, that keyspace is "contended". The call takes a place in its
//     queue, under a ticket that identifies all its attempts, and polls until the keyspace reports its turn
//     (awaitKeyspaces). An update within a single keyspace queues only after some failed attempts (txnclaims.go).
//  3. It queues in the contended keyspaces in the order of their names, and gives up its places in later ones
//     while it waits. Two calls thus never wait for each other. It renews its places in earlier keyspaces for
//     the first 3 s of the wait, which is as long as a keyspace keeps a turn.
//  4. It makes the attempt, and learns from the result where to queue next time. When the call ends, it gives
//     up its remaining places.
//
// An update of a key that was contended within the last second, a "hot" key, takes its turn even before it
// reads. A call that has to wait may also ask its keyspaces to hold back users who can only read (txnbar.go).
// Turns only save work and make waiting fair: the locks alone keep transactions correct.
//
// For example, a transfer between keyspaces a and b meets another client's lock in b, and its attempt fails. It
// queues in b, hears that one place is ahead, and polls. When b reports its turn, it sends both parts again,
// and b has kept later transactions from the keys. A second transfer of the same keys on this connection waits
// in step 1 meanwhile, and makes no attempt.

const (
	// callerStall is how long a call waits for one other call of its connection, which may be stuck.
	callerStall = 2 * time.Second
	// renewPeriod is the longest pause between two requests for a place.
	renewPeriod = twophase.PlaceTime * time.Millisecond / 3
	// promptAttempts is how many attempts may fail before a call that queues also backs off, and before an update
	// within one keyspace begins to queue.
	promptAttempts = 3
)

// turns tracks one call's place in line: first among the calls of its connection, and then in the queues of the
// contended keyspaces. A call holds no lock while it waits. See docs/internals/protocol/transactions.md.
type turns struct {
	state *txnState
	retry *backoff
	began time.Time
	ended chan struct{}
	bars  []callerKey // the keyspace and request of each keepBar

	number    uint64                // the ticket, as in kv.Prepare.Ticket
	caller    *caller               // nil unless it is in the callerQueue
	joined    bool                  // awaitCallers has been called
	contended map[string]bool       // the keyspaces in which it queues
	met       map[string]rivals     // by keyspace
	places    map[string]queuePlace // likewise
	silence   error                 // why a part of the last attempt failed, if with errUnanswered
	losses    int                   // attempts whose compares have failed
	claims    bool                  // it asks for exclusive turns
}

// queuePlace records a place that the call has asked for in a keyspace's queue. It may have expired since.
type queuePlace struct {
	c       *Client
	asked   time.Time
	claimed bool // as an exclusive turn
}

func newTurns(c *Client, retry *backoff) *turns {
	return &turns{state: c.txns, retry: retry, began: time.Now(), ended: make(chan struct{}), number: rand.Uint64() | 1,
		met: map[string]rivals{}, contended: map[string]bool{}, places: map[string]queuePlace{}}
}

// replaceBackoff reports whether the wait for a turn is delay enough before the next attempt.
func (t *turns) replaceBackoff() bool {
	return len(t.contended) > 0 && t.retry.attempts < promptAttempts
}

// awaitCallers waits, once for each call, for the connection's earlier calls that conflict with
// it, and reports whether there were any. A call that will probably hang keeps nobody waiting.
func (t *turns) awaitCallers(ctx context.Context, shares []*share) (waited bool) {
	if len(shares) > 1 && slices.ContainsFunc(shares, t.state.doubts) {
		t.leaveCallers()
		return false
	} else if t.joined {
		return false
	}
	caller, ahead, keyspaces := t.state.callers.join(shares)
	t.caller, t.joined = caller, true
	if len(ahead) == 0 {
		return false
	}
	t.barReaders(ctx, shares)
	defer func() { t.retry.began = time.Now() }()
	waiting, stop := context.WithDeadline(ctx, t.lastStart())
	defer stop()
	for _, other := range ahead {
		select {
		case <-other.done:
		case <-time.After(callerStall):
			return true
		case <-waiting.Done():
			return true
		}
	}
	for keyspace := range keyspaces {
		t.met[keyspace] = max(t.met[keyspace], localRivals)
	}
	return true
}

// expectLocks makes the call queue in the keyspaces where it has waited for other calls, because their locks
// remain for a moment after they return. An update need not do so, since its reads wait for those locks.
func (t *turns) expectLocks() {
	for keyspace := range t.met {
		t.contended[keyspace] = true
	}
}

// isHot reports whether an update should take its turn before it reads a key.
func (t *turns) isHot(in *Part, key string) bool {
	return !t.joined && t.state.hot.rivalsOf(callerKey{string(in.holder([]byte(key)).conn.Name), key}) != noRivals
}

// awaitHot takes the turns for such keys, which the update will probably write. It reports false
// if the time runs out.
func (t *turns) awaitHot(ctx context.Context, in Part, keys []string) bool {
	shares := sharesOfPuts(in, keys)
	t.awaitCallers(ctx, shares)
	for _, s := range shares {
		for key := range s.keys() {
			if t.state.hot.rivalsOf(callerKey{s.keyspace(), key}) == remoteRivals {
				t.contended[s.keyspace()] = true
			}
		}
	}
	return t.awaitKeyspaces(ctx, shares)
}

// sharesOfPuts returns the shares that an empty part would have if it put each of the keys.
func sharesOfPuts(in Part, keys []string) []*share {
	for _, key := range keys {
		in.op.Then = append(in.op.Then, kv.Put{Key: []byte(key)})
	}
	return sharesOf(in)
}

// noteHot is called after an update has written. It marks the keys as hot where the call had to compete.
func (t *turns) noteHot(shares []*share) {
	for _, s := range shares {
		met := t.met[s.keyspace()]
		if t.claims && len(shares) == 1 && t.losses <= promptAttempts {
			met = min(met, localRivals) // an ordinary turn would cost a distant caller a round trip, and stop no ordinary write
		}
		if met != noRivals {
			t.state.hot.note(s, met)
		}
	}
}

// lastStart returns when a wait that begins now must end, to leave time for an attempt.
func (t *turns) lastStart() time.Time {
	return t.retry.end.Add(-min(time.Until(t.retry.end)/4, releaseTime))
}

// awaitKeyspaces waits for the call's turn in each contended keyspace, and reports false if its time
// runs out. All clients go by the order of the names, so none waits for another in a circle.
func (t *turns) awaitKeyspaces(ctx context.Context, shares []*share) bool {
	if len(t.contended) == 0 {
		return true
	}
	t.barReaders(ctx, shares)
	shares = slices.DeleteFunc(slices.Clone(shares), func(s *share) bool { return !t.contended[s.keyspace()] })
	slices.SortFunc(shares, func(a, b *share) int { return cmp.Compare(a.keyspace(), b.keyspace()) })
	shares = shares[:min(len(shares), twophase.NarrowParts)] // each takes a round trip, and the first turn must outlast them all
	waiting, stop := context.WithDeadline(ctx, t.lastStart())
	defer stop()
	for i, s := range shares {
		if !t.awaitTurn(waiting, s, shares[:i]) {
			return false
		}
	}
	t.retry.began = time.Now()
	return true
}

// awaitTurn waits in one keyspace, and keeps the turns that the call has in others.
func (t *turns) awaitTurn(ctx context.Context, s *share, held []*share) bool {
	pause, took := time.Duration(0), renewPeriod // the shortest round trip
	for began, refused := time.Now(), false; ; refused = true {
		asked := time.Now()
		reply, err := t.ask(ctx, s)
		if err != nil { // go on to the attempt, which reports the error, unless time ran out in the queue
			return !refused || !timedOut(ctx) && ctx.Err() == nil
		}
		took = min(took, time.Since(asked))
		for _, h := range held {
			if time.Since(t.places[h.keyspace()].asked) > renewPeriod && time.Since(began) < twophase.TurnTime*time.Millisecond {
				_, _ = t.ask(ctx, h) // a lost turn only costs an attempt
			}
		}
		if reply.Turn {
			return true
		}
		t.leaveAfter(ctx, s.keyspace())
		delay := pause
		pause = flow.Backoff(pause, minBackoff, renewPeriod/8)
		if reply.Ahead > 0 { // poll less often, since each place ahead needs several round trips
			t.met[s.keyspace()] = remoteRivals
			delay, pause = max(time.Duration(2*reply.Ahead-1)*took, time.Since(began)/32, minBackoff), 0
		}
		if !t.retry.router.Pause(ctx, min(delay, renewPeriod)) || ctx.Err() != nil {
			return false
		}
	}
}

func (t *turns) request(s *share) kv.Queue {
	op := kv.Queue{Ticket: t.number}
	for key, writes := range s.keys() {
		if writes {
			op.Writes = append(op.Writes, []byte(key))
		} else {
			op.Reads = append(op.Reads, []byte(key))
		}
	}
	return op
}

func (t *turns) ask(ctx context.Context, s *share) (kv.QueueReply, error) {
	t.places[s.keyspace()] = queuePlace{s.c, time.Now(), t.claims}
	if !t.claims {
		return s.c.queue(ctx, t.request(s))
	}
	return s.c.queue(ctx, kv.InTurn{Ticket: t.number, Op: t.request(s)})
}

// queue sends a kv.Queue, which may be inside a kv.InTurn.
func (c *Client) queue(ctx context.Context, op kv.Op) (kv.QueueReply, error) {
	reply, _, err := replyOf[kv.QueueReply](c.result(outcome.Unrecorded(ctx), &conn.Call{Op: c.envelope(op).Encode()}))
	return reply, err
}

// leaveAfter gives up the places in the keyspaces after a name, without waiting.
func (t *turns) leaveAfter(ctx context.Context, name string) {
	for keyspace, place := range t.places {
		if keyspace <= name {
			continue
		}
		delete(t.places, keyspace)
		op := kv.Queue{Ticket: t.number}
		go func() {
			detached, stop := context.WithTimeout(context.WithoutCancel(ctx), releaseTime)
			defer stop()
			_, _ = place.c.queue(detached, op) // otherwise the place expires
		}()
	}
}

// contend has the call queue in a share's keyspace from now on.
func (t *turns) contend(s *share) {
	t.contended[s.keyspace()], t.met[s.keyspace()] = true, remoteRivals
}

// learn updates the call's places and contended keyspaces from the results of an attempt.
func (t *turns) learn(a *attempt) {
	t.silence = nil
	for _, p := range a.parts {
		switch {
		case p.sent && p.err == nil:
			delete(t.places, p.keyspace())
			if !p.reply.Holds { // a Turn queues here before it reads again
				t.contended[p.keyspace()] = true
			}
		case errors.Is(p.err, errUnanswered):
			t.silence = p.err
		case errors.Is(p.err, kv.CodeConflict):
			t.contend(p.share)
		}
	}
}

func noTurn() error {
	return tableError(ErrConflict, "try again, with a longer timeout or fewer callers on the same keys; `tagma doctor` reports locks that are stuck",
		"the transaction did nothing, because its time ran out while it waited behind others")
}

// explain adds to a conflict which keyspace does not answer, if one was named.
func (t *turns) explain(err error) error {
	if t.silence == nil {
		return err
	}
	cause, next := advice.Split(t.silence)
	return advice.Wrap(err, next, "the transaction did nothing, because %s", cause)
}

// end lets the next calls go.
func (t *turns) end(ctx context.Context) {
	close(t.ended)
	t.leaveAfter(ctx, "")
	t.leaveCallers()
}

func (t *turns) leaveCallers() {
	if t.caller != nil {
		t.state.callers.leave(t.caller)
		t.caller = nil
	}
}
