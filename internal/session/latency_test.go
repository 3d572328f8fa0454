package session

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestLatencyTellsLoadFromDistance(t *testing.T) {
	w := newWorld(4)
	c := NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{})
	answerAfter := func(ticks message.Ticks) {
		f := c.launch([]operation{{}}, &ClientEffects{})
		c.now += ticks
		c.noteLatency(f)
	}
	expect := func(when string, wantUsual, wantLeast message.Ticks) {
		if usual, least := c.Latency(); usual != wantUsual || least != wantLeast {
			t.Errorf("%s, the latency is %d ticks and at least %d, want %d and %d", when, usual, least, wantUsual, wantLeast)
		}
	}
	answerAfter(2)
	answerAfter(20)
	expect("under load", 20, 3)
	c.Follow(w.cfg)
	expect("after a move", 20, 20)
	answerAfter(40)
	expect("in a distant group", 40, 41)
}
