package session

// Owns reports whether an answer is for this session, given its nonce or, for a reply,
// the last eight bytes of its session ID as a big-endian number.
func (c *Client) Owns(nonce uint64) bool { return nonce-c.nonces() <= c.asked }

// Resend repeats the requests in flight and the watch by the next tick. Unlike Follow,
// it keeps the answers so far.
func (c *Client) Resend() {
	for _, f := range c.flight {
		f.retryAt, f.blindAt, f.gap = c.now, c.now, c.p.Retry
	}
	c.watch.askAt = c.now
}
