package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestFullPoolHidesNoProof(t *testing.T) {
	m := newMember(t)
	invalid := func(epoch uint64, salt byte) *message.Evidence {
		h := m.header(message.KindCheckpoint, 2)
		h.Epoch = epoch
		return &message.Evidence{Charge: message.ChargeInvalid, Culprit: 2, Frames: []*wire.Frame{wire.EncodeSigned(h, []byte{salt}, m.signers[2].Sign)}}
	}
	var stale []*message.Evidence
	for salt := range byte(16) {
		stale = append(stale, invalid(m.cfg.Epoch-1, salt))
	}
	m = newMember(t, stale...)
	m.host.accuse(invalid(m.cfg.Epoch, 0))
	m.host.accuse(invalid(m.cfg.Epoch, 1))
	if len(m.recorded) != 1 {
		t.Errorf("%d items were recorded, want the first of this epoch", len(m.recorded))
	}
}

// A liar could otherwise make each witness spend its one proof on an item that nobody can decode.
func TestOversizedLieHidesNoProof(t *testing.T) {
	m := newMember(t)
	for _, size := range []int{message.MaxEvidence, 1} {
		f := wire.EncodeSigned(m.header(message.KindCheckpoint, 2), make([]byte, size), m.signers[2].Sign)
		m.host.accuse(&message.Evidence{Charge: message.ChargeInvalid, Culprit: 2, Frames: []*wire.Frame{f}})
	}
	if len(m.recorded) != 1 {
		t.Errorf("%d items were recorded, want only the short one", len(m.recorded))
	}
}
