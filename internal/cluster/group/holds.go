package group

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// These rows exist from protocol 3 on. A restore or a recovery drops them.
const (
	rowLastPart = 0x1d
	rowHolds    = 0x1e
)

const maxHolds = 16

// holds are those of the backups that keep the group from accepting parts. There are at most
// maxHolds, in the order of their last renewal.
type holds []hold

type hold struct {
	token uint64
	until int64 // running time, which goes on after the clocks were set back
}

func (h *holds) Code(c *codec.Coder) {
	codec.List(c, h, maxHolds, func(x *hold, c *codec.Coder) {
		codec.Numbers(c, &x.token)
		codec.Numbers(c, &x.until)
	})
}

// RefusesParts reports whether a backup holds transactions back.
func (s *State) RefusesParts(e *Env) bool {
	return slices.ContainsFunc(s.holds, func(h hold) bool { return s.running(e) < h.until })
}

// HoldParts sets, renews or releases a hold.
func (s *State) HoldParts(e *Env, key auth.PublicKey, op *control.HoldParts) error {
	if !s.Policy.MayBackUp(key) {
		return errBackupRight
	}
	var kept holds
	now := s.running(e)
	for _, h := range s.holds {
		if h.token != op.Token && now < h.until {
			kept = append(kept, h)
		}
	}
	if op.Millis > 0 {
		if len(kept) == maxHolds {
			return errors.New("too many backups are running")
		}
		kept = append(kept, hold{op.Token, now + int64(min(op.Millis, control.MaxPartsHold))})
	}
	if len(kept) > 0 {
		e.Control.Set([]byte{rowHolds}, codec.Encode(&kept))
	} else if len(s.holds) > 0 {
		e.Control.Delete([]byte{rowHolds})
	}
	s.holds = kept
	return nil
}

// LastPart returns the last slot in which the group has accepted a part, or 0.
func (s *State) LastPart() uint64 { return uint64(s.lastPart) }

// NotePart records that this slot has accepted a part.
func (s *State) NotePart(e *Env) {
	s.lastPart = counter(e.Seq)
	e.Control.Set([]byte{rowLastPart}, codec.Encode(&s.lastPart))
}
