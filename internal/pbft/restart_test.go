package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// proposalsFor gives a primary a request, and returns the slots that it proposes for it.
func (w *world) proposalsFor(t *testing.T, r *Replica, number uint64, e *Effects) (slots []message.Seq) {
	t.Helper()
	q := message.NewRequest(w.cfg, w.client, message.Request{Keyspace: []byte("k"), Session: message.SessionID{byte(number)}, Number: 1}, [][]byte{[]byte("x")})
	sent := len(e.Eager)
	r.Step(Received{FromClient, w.msg(t, q.Frame())}, e)
	r.Step(Synced{r.wal.appended}, e)
	r.Step(Flush{}, e)
	for _, s := range e.Eager[sent:] {
		if message.Kind(s.Frame.Kind) == message.KindPrePrepare {
			slots = append(slots, message.VoteOf(w.msg(t, s.Frame).Message).Seq)
		}
	}
	return slots
}

// A second pre-prepare for a slot would convict the primary [I6], and one for an executed slot would never commit.
func TestRestartedPrimaryProposesOnlyNewSlots(t *testing.T) {
	w := newWorld(4)
	var before Effects
	old := w.replica(0, nil)
	old.Step(Clock{1, 1}, &before)
	if slots := w.proposalsFor(t, old, 1, &before); !slices.Equal(slots, []message.Seq{1}) {
		t.Fatalf("the first request is proposed in slots %v", slots)
	}
	old.Carry(0, &before) // as at a clean stop
	for name, c := range map[string]struct {
		records [][]byte
		applied Applied
		want    message.Seq
	}{
		"it has signed a slot": {before.Records, Applied{}, 2},
		"it has executed some": {before.Records, Applied{Seq: 3, Time: 1, History: wire.Digest{1}}, 4},
	} {
		s := Restore{Config: w.cfg}
		for _, record := range c.records {
			if err := s.Record(record); err != nil {
				t.Fatal(err)
			}
		}
		var e Effects
		r := s.Replica(Options{Config: w.cfg, Self: 0, Signer: w.signers[0], Judge: anyone{}, Counter: 2}, c.applied, true, &e)
		r.catchUp.joining = false
		r.Step(Clock{1, 2}, &e)
		if slots := w.proposalsFor(t, r, 2, &e); !slices.Equal(slots, []message.Seq{c.want}) {
			t.Errorf("%s: the next request is proposed in slots %v, want %d", name, slots, c.want)
		}
	}
}
