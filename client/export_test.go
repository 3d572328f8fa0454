package client

import "time"

// SkewClock makes the transactions of a connection behave as if this computer's clock were ahead by d.
func SkewClock(c *Client, d time.Duration) { c.txns.skewMillis.Store(d.Milliseconds()) }
