package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func (h *harness) holdParts(by int, token, millis uint64) (err error) {
	h.runSlot(func() { err = h.HoldParts(h.e, testKeys[by], &control.HoldParts{Token: token, Millis: millis}) })
	return err
}

func TestHoldsOnPartsAreSeparateAndBounded(t *testing.T) {
	h := founded(t, 1)
	h.expect(h.holdParts(clientID, 1, 1000) != nil && !h.RefusesParts(h.e), "a key without the backup right holds transactions")
	h.expect(h.holdParts(backupID, 1, 1<<63) == nil && h.holdParts(backupID, 2, 1000) == nil && h.holdParts(backupID, 2, 0) == nil, "a hold was refused")
	h.wait(control.MaxPartsHold - 1)
	h.expect(Load(h.e, h.genesis).RefusesParts(h.e), "one backup has released another's hold, or that is not stored")
	h.wait(1)
	h.expect(!h.RefusesParts(h.e), "a hold outlasts its limit")
	for token := range uint64(maxHolds + 1) {
		err := h.holdParts(backupID, token, 1000)
		h.expect(err == nil == (token < maxHolds), "hold %d: %v", token, err)
	}
	h.wait(999)
	h.expect(h.holdParts(backupID, 0, 1000) == nil, "a renewal counts as another hold")
	h.wait(999)
	h.expect(h.RefusesParts(h.e), "the renewal had no effect")
	h.expect(h.holdParts(backupID, 0, 0) == nil && Load(h.e, h.genesis).holds == nil, "expired holds stay")
}

func TestHoldOnPartsEndsAfterTheClocksWereSetBack(t *testing.T) {
	h := founded(t, 1)
	h.expect(h.holdParts(backupID, 1, control.MaxPartsHold) == nil, "the hold was refused")
	h.e.Present -= 3_600_000
	h.say(h.ClockStatement(), 4, 5, 6)
	h.expect(h.RefusesParts(h.e), "the hold has ended early")
	h.e.Present += control.MaxPartsHold + h.e.Epoch.Config.Params.TimeBound
	h.expect(!h.RefusesParts(h.e), "the hold waits for the clocks to catch up")
}

func TestARestoreDropsHoldsOnParts(t *testing.T) {
	h := founded(t, 1)
	h.expect(h.holdParts(backupID, 1, control.MaxPartsHold) == nil, "the hold was refused")
	h.runSlot(func() { h.NotePart(h.e) })
	h.expect(Load(h.e, h.genesis).LastPart() == h.e.Seq, "the last part is not stored")
	restored := h.reborn(otherCluster)
	restored.runSlot(func() {})
	for _, s := range []*State{restored.State, Load(restored.e, h.genesis)} {
		h.expect(!s.RefusesParts(restored.e) && s.LastPart() == 0, "the new cluster has holds %v and last part %d", s.holds, s.LastPart())
	}
}
