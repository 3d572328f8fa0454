package pbft

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// An offline replay compares its roots with these checkpoints.
func TestRestoreListsSignedCheckpointsAboveTheStableOne(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	var e Effects
	for _, seq := range []message.Seq{4, 8} {
		r.wal.logCheckpoint(&e, w.checkpointOf(t, 1, seq, 1).Message.Message)
	}
	r.wal.logStable(&e, w.stable(4))
	s := Restore{Config: w.cfg}
	for _, record := range e.Records {
		if err := s.Record(record); err != nil {
			t.Fatal(err)
		}
	}
	want := *message.CheckpointOf(w.checkpointOf(t, 1, 8, 1).Message.Message)
	if got := s.Signed(); !slices.Equal(got, []message.Checkpoint{want}) {
		t.Errorf("got %v, want %v", got, want)
	}
}
