package client

import (
	"context"
	"time"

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

// claimAfter is the age from which a call claims a turn after any loss.
const claimAfter = 50 * time.Millisecond

// lose follows an attempt to write whose compares have failed. If that had several shares, learn has chosen where to queue.
func (t *turns) lose(shares []*share) {
	t.losses++
	if len(shares) == 0 || t.losses <= promptAttempts && time.Since(t.began) < claimAfter {
		return
	}
	t.claims = true
	if len(shares) == 1 {
		t.contend(shares[0])
	}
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
	if reply, _ := result.Reply.(kv.TxnReply); reply.Succeeded {
		delete(t.places, keyspace) // the keyspace has removed it
	}
	return result, err
}
