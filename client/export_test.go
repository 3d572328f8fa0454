package client

import (
	"time"
)

// SkewClock makes the transactions of a connection behave as if this computer's clock were ahead by d.
func SkewClock(c *Client, d time.Duration) { c.txns.skewMillis.Store(d.Milliseconds()) }

// AssumeUpgrade makes a table's client behave as if it had seen an upgrade that a restore has undone.
func AssumeUpgrade(t *Table) { t.tree.Store(newShardTree(t.tree.Load().table, true)) }
