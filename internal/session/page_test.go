package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestPagesAreAskedAloneAndRepeatedLate(t *testing.T) {
	w, p, e := newWorld(4), ClientDefaults(), &ClientEffects{}
	c := NewClient(w.cfg, p, w.client, []byte("k"), message.SessionID{1})
	sentAt := func(now message.Ticks) int {
		e.Reset()
		c.Clock(now, e)
		c.Flush(e)
		return len(e.Sends)
	}
	c.Ask(Read{Token: 1, Op: []byte("a"), Deadline: 1000, Page: true})
	c.Ask(Read{Token: 2, Op: []byte("b"), Deadline: 1000, Page: true})
	if sent := sentAt(0); sent != 2 {
		t.Fatalf("%d questions for two pages", sent)
	}
	q, _ := next(t, w, e).Read()
	for id, result := range []string{"r", "r", "other"} { // the fourth replica is down
		c.ReceiveRead(id, rows(q.Nonce, 1, 1, result), e)
	}
	if sent := sentAt(p.Retry); sent != 1 {
		t.Errorf("%d pages are repeated early; want the one whose answers differ", sent)
	}
	if early, due := sentAt(pageRetries*p.Retry-1), sentAt(pageRetries*p.Retry); early != 0 || due != 1 {
		t.Errorf("the unanswered page is repeated %d times before its time, and %d times then", early, due)
	}
}
