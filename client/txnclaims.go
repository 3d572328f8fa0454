package client

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// This file lets a call that keeps losing to other writers claim an exclusive turn (twophase/exclusive.go).
//
// An ordinary turn (txnturns.go) holds back only the parts of transactions across keyspaces. A nearby client
// that uses ordinary writes would still change the keys between a distant call's read and its write. So:
//
//  1. A call whose compares have failed more than three times, or after 50 ms, queues with kv.InTurn from then on.
//  2. In its turn it reads again, and sends an ordinary transaction inside kv.InTurn, which passes while the
//     others wait. The parts of a transaction across keyspaces have the ticket anyway.
//
// Calls on a fast link thus keep racing, which is cheaper than queueing, and a distant one claims after its first loss.

const (
	// claimAfter is the age from which a call claims a turn after any loss.
	claimAfter = 50 * time.Millisecond
	// upgradeCheckPeriod is how often a connection whose calls lose asks whether the cluster has exclusive turns by now.
	upgradeCheckPeriod = 10 * time.Second
)

// lose follows an attempt to write whose compares have failed. If that had several shares, learn has chosen where to queue.
func (t *turns) lose(ctx context.Context, shares []*share) {
	t.losses++
	often := t.losses > promptAttempts
	if len(shares) == 0 || !often && time.Since(t.began) < claimAfter {
		return
	}
	t.claims = t.state.offersExclusiveTurns(ctx, shares[0].c)
	if len(shares) == 1 && (often || t.claims) {
		t.contend(ctx, shares[0])
	}
}

// offersExclusiveTurns reports whether the cluster is known to have them. If not, it asks c's keyspace now and then.
func (s *txnState) offersExclusiveTurns(ctx context.Context, c *Client) bool {
	last := s.upgradeChecked.Load()
	due := last == nil || time.Since(*last) >= upgradeCheckPeriod
	if due && !s.has(protocol.ExclusiveTurns) && s.upgradeChecked.CompareAndSwap(last, new(time.Now())) {
		_, _ = s.readLimits(ctx, c) // without an answer, the call keeps racing
	}
	return s.has(protocol.ExclusiveTurns)
}

// stopClaiming follows the refusal of a kv.InTurn by a group that has yet to enable protocol 8, or that a restore has set back.
func (t *turns) stopClaiming(ctx context.Context, c *Client) {
	t.claims = false
	_, _ = t.state.readLimits(ctx, c) // otherwise the next claim is refused too
}

// hasClaimed reports whether the call has claimed a turn in the keyspace of a client. t may be nil.
func (t *turns) hasClaimed(c *Client) bool {
	return t != nil && t.claims && t.places[string(c.current().conn.Name)].claimed
}

// execute is Client.Execute for a transaction that may be in an exclusive turn.
func (t *turns) execute(ctx context.Context, c *Client, op kv.Txn) (kv.Result, error) {
	if !t.hasClaimed(c) || kv.ReadOnly(op) {
		return c.Execute(ctx, op)
	}
	keyspace := string(c.current().conn.Name)
	result, err := c.Execute(ctx, kv.InTurn{Ticket: t.number, Op: op})
	if lacks(protocol.ExclusiveTurns, err) {
		t.stopClaiming(ctx, c)
		return c.Execute(ctx, op)
	}
	if reply, _ := result.Reply.(kv.TxnReply); reply.Succeeded {
		delete(t.places, keyspace) // the keyspace has removed it
	}
	return result, err
}
