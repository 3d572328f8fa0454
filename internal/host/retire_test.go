package host

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Two members of six may be one zone, which can fail with all that it knows [I9].
func TestReplacedMemberOutlastsAZone(t *testing.T) {
	s := newSquadOf(t, 6)
	s.put("a")
	s.replace(0, 11, s.client)
	old := s.all[0]
	old.start(false, nil)
	s.all[3].cut, s.all[4].cut, s.all[5].cut = true, true, true
	s.run(100)
	if why := old.host.Halted(); why != message.ReasonNone {
		t.Fatalf("I9: it left on the word of one zone: %v", why)
	}
	s.all[3].cut = false
	s.run(100)
	if why := old.host.Halted(); why != message.ReasonReplaced {
		t.Fatalf("I9: it waits for a zone that is down: %v", why)
	}
}

func TestFarewellEndsDuringAnOutage(t *testing.T) {
	for n := quorum.Size(2); n <= quorum.MaxN; n++ {
		if got, present := farewellWitnesses(n), n.Quorum()-1; got < n.Weak() || got > present {
			t.Errorf("n=%d: it waits for %d members, and only %d besides the newcomer need be up", n, got, present)
		}
	}
}

func TestReplacedMemberSaysWhyItLeaves(t *testing.T) {
	s := newSquad(t)
	var events []pbft.EventKind
	s.all[1].host.onEvent = func(e pbft.Event) {
		if e.Reason == message.ReasonReplaced {
			events = append(events, e.Kind)
		}
	}
	s.replace(1, 11, s.client)
	if s.run(50); !slices.Equal(events, []pbft.EventKind{pbft.EventLeft, pbft.EventHalted}) {
		t.Errorf("its log would have %v", events)
	}
}

// A replica that has missed the last slots of an epoch learns the next members from the state that it fetches.
func TestFetchedStateEndsTheEpoch(t *testing.T) {
	s := newSquad(t)
	s.put("a")
	late := s.all[3]
	s.lost = func(x letter) bool {
		kind := message.Kind(x.frame.Kind)
		if x.to == late.signer.Public() {
			return kind != message.KindCheckpoint && kind != message.KindStateBlob
		}
		return kind == message.KindCheckpoint || kind == message.KindEpochs // so the others stay in the old epoch
	}
	s.replace(1, 11, s.client)
	late.host.stateSync.wanted = late.host.state.checkpoints.certificate // as if the others no longer kept those slots
	s.run(100)
	if installed := late.host.Transfers().Installed; installed != 1 || late.host.cfg.Epoch != 1 {
		t.Errorf("after %d transfers, it is in epoch %d", installed, late.host.cfg.Epoch)
	}
}
