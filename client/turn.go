package client

import (
	"context"
	"errors"
	"slices"
)

// Turn keeps a writer's place in line across the attempts of a read-modify-write that [Client.Update] cannot
// express, such as one over several tables. Without it, a distant writer may lose to nearer ones for ever.
//
// Make it before the first read, and send each attempt with Commit. If the compares have failed, back off,
// call Await, and then read again. Always call End. A Turn is not safe for concurrent use.
type Turn struct {
	client  *Client
	turns   *turns
	lost    []*share // the branches of the last attempt, if that was to write and its compares failed
	awaited bool     // Await has returned since that attempt
}

// NewTurn returns a Turn for one read-modify-write. It does not contact the cluster.
func (c *Client) NewTurn() *Turn { return &Turn{client: c, turns: newTurns(c, nil)} }

// Commit is [Client.Transact], but reports only whether the compares held. Even a single part must follow the
// rules for transactions across keyspaces.
func (t *Turn) Commit(ctx context.Context, parts ...Part) (held bool, _ error) {
	if err := t.client.checkOwnParts(parts); err != nil || len(parts) == 0 {
		return err == nil, err
	}
	x := transaction{parts: parts, turns: t.turns, inTurn: t.awaited}
	t.lost, t.awaited = nil, false
	replies, err := x.run(ctx)
	t.turns.leaveCallers() // the caller may need other transactions before its next attempt
	if err != nil && !errors.Is(err, ErrIncomplete) {
		return false, err
	}
	if replies[0].Succeeded || x.onlyReads() {
		return replies[0].Succeeded, nil
	}
	writes := slices.Clone(parts)
	for i := range writes {
		writes[i].op.Compares = nil
	}
	t.lost = sharesOf(writes...)
	t.turns.lose(t.lost)
	return false, nil
}

// Await waits until the keys that the last attempt was to write are kept for this writer, or returns at once if
// another race is the quicker way. Keys that were only compared stay free, also for the caller's other transactions.
// When the deadline of ctx or else the client's timeout is near, it fails with [ErrConflict].
func (t *Turn) Await(ctx context.Context) error {
	t.turns.retry = newBackoff(ctx, t.client)
	if !t.turns.awaitKeyspaces(ctx, t.lost) {
		return t.turns.explain(noTurn())
	}
	t.awaited = t.lost != nil
	return nil
}

// End lets the next writers go, without waiting. Call it exactly once.
func (t *Turn) End(ctx context.Context) { t.turns.end(ctx) }
