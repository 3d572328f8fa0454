package cli

import (
	"bytes"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// charge is evidence of two frames in the order that its form demands.
func charge(culprit int, a, b *wire.Frame) *pbft.Evidence {
	x, y := a.Digest(), b.Digest()
	if bytes.Compare(x[:], y[:]) > 0 {
		a, b = b, a
	}
	return &pbft.Evidence{Charge: pbft.ChargeEquivocation, Culprit: culprit, Frames: []*wire.Frame{a, b}}
}
