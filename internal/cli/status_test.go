package cli

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// charge is evidence of two frames in the order that its form demands.
func charge(culprit int, a, b *wire.Frame) *message.Evidence {
	x, y := a.Digest(), b.Digest()
	if bytes.Compare(x[:], y[:]) > 0 {
		a, b = b, a
	}
	return &message.Evidence{Charge: message.ChargeEquivocation, Culprit: culprit, Frames: []*wire.Frame{a, b}}
}
