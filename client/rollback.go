package client

import (
	"errors"
)

// ErrRolledBack ends a watch when the keyspace's group was recovered with a possible loss
// of writes. Revisions may then be used again, so read the keys again before you watch.
var ErrRolledBack = errors.New("the keyspace was recovered from an older state")

// rollBack forgets the keyspace's revision, and fails those who wait for a later one.
func (c *Client) rollBack() {
	n := &c.news
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rollbacks.Add(1)
	if n.revision = 0; n.waiting > 0 {
		n.stop()
		close(n.rose)
		c.startListening()
	}
}

// rolledBack returns an error if the count of rollbacks is no longer the given one.
func (n *news) rolledBack(since uint64) error {
	if n.rollbacks.Load() == since {
		return nil
	}
	return Refuse("read the keys again, and start a new watch", "%w", ErrRolledBack)
}
