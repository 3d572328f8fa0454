package group

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func TestMendRefusesRowsThatNothingCanReplace(t *testing.T) {
	for row, want := range map[byte]error{rowRecord: ErrControlLost, rowPolicy: ErrControlLost, rowPage: ErrControlLost, rowSurvey: nil} {
		e := &Env{Control: storage.NewMemRows(), Epoch: directory.Epoch{Config: &message.Config{Group: 1}}}
		if row != rowRecord {
			e.Control.Set([]byte{rowRecord}, codec.Encode(&record{Status: directory.Status{Phase: directory.Sending}}))
		}
		k := &loss.Keyspace{Rows: e.Control, Damage: loss.Damage{Rows: []loss.Row{{Key: []byte{row}}}}}
		if _, _, err := Mend(e, k, directory.Summary{}, &directory.Copy{Snapshot: &directory.Snapshot{}}); !errors.Is(err, want) {
			t.Errorf("without row %#x the error is %v, want %v", row, err, want)
		}
	}
}

func TestDamagedHistoryCostsNoProof(t *testing.T) {
	e := &Env{Control: storage.NewMemRows(), Epoch: directory.Epoch{Config: &message.Config{}}}
	event, proof := []byte{directory.EndKey, 2}, []byte{directory.ProofsKey, 2}
	e.Control.Set(event, []byte("event"))
	e.Control.Set(proof, []byte("proof"))
	lost := []loss.Row{{Key: []byte{directory.EndKey, 1}}, {Key: []byte{directory.ProofsKey, 1}}}
	_, _, err := Mend(e, &loss.Keyspace{Rows: e.Control, Damage: loss.Damage{Rows: lost}, Pause: func() {}}, directory.Summary{}, nil)
	_, hasEvent := e.Control.Get(event)
	if _, hasProof := e.Control.Get(proof); err != nil || hasEvent || !hasProof {
		t.Errorf("the event is kept: %t; the proof: %t; %v", hasEvent, hasProof, err)
	}
}
