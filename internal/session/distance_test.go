package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestDistantReadTakesOneRoundTrip(t *testing.T) {
	w := newWorld(4)
	for _, roundTrip := range []message.Ticks{16, 31} {
		c, e, q := w.reader("op", true)
		e.Reset()
		c.ReceiveRead(0, rows(q.Nonce, 1, 1, "r"), e)
		for now := range roundTrip + 1 {
			c.Clock(now, e)
			c.Flush(e)
		}
		c.ReceiveRead(1, rows(q.Nonce, 1, 1, "r"), e)
		c.ReceiveRead(2, rows(q.Nonce, 1, 1, "r"), e)
		if len(e.Done) != 1 || !e.Done[0].Read || len(e.Sends) != 1 {
			t.Errorf("after %d ticks and %d frames: %+v", roundTrip, len(e.Sends), e.Done)
		}
	}
}
