package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestQuestionThatIsLostAgainAndAgainBacksOff(t *testing.T) {
	w, p := newWorld(4), ClientDefaults()
	c := NewClient(w.cfg, p, w.client, []byte("k"), message.SessionID{1})
	var out ClientEffects
	for token := range uint64(2) {
		c.Clock(message.Ticks(1+token), &out)
		c.Ask(Read{Token: token, Op: []byte("get"), Deadline: 1 << 40})
		c.Flush(&out)
	}
	if len(out.Sends) != 2 {
		t.Fatalf("two reads make %d questions", len(out.Sends))
	}
	lost := out.Sends[0].Frame
	m, err := message.Decode(w.cfg, out.Sends[1].Frame)
	if err != nil {
		t.Fatal(err)
	}
	later, _ := m.Read()
	for id := range 4 {
		c.ReceiveRead(id, rows(later.Nonce, 1, 1, "value"), &out)
	}
	var repeats []message.Ticks
	for now := message.Ticks(3); now < 10*p.RetryMax; now++ {
		out.Reset()
		c.Clock(now, &out)
		for _, s := range out.Sends {
			if s.Frame == lost {
				repeats = append(repeats, now)
			}
		}
	}
	if len(repeats) == 0 {
		t.Fatal("the question is never repeated")
	}
	for i, at := range repeats[1:] {
		if at-repeats[i] < p.Retry {
			t.Fatalf("the question is repeated at the ticks %d and %d", repeats[i], at)
		}
	}
}
