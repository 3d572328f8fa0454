package testcluster

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Equivocate is a node.Options.Behave for a demo cluster. The node follows each prepare with one for another batch.
func Equivocate(_ *pbft.Config, _ int, signer auth.Signer, next host.Outbox, _ func(pbft.Ticks, func())) (host.Outbox, error) {
	return equivocator{next, signer}, nil
}

type equivocator struct {
	host.Outbox
	signer auth.Signer
}

func (e equivocator) ToReplica(seat int, f *wire.Frame) {
	if e.Outbox.ToReplica(seat, f); pbft.Kind(f.Kind) == pbft.KindPrepare {
		other := slices.Clone(f.Body)
		other[len(other)-1]++
		e.Outbox.ToReplica(seat, wire.EncodeSigned(f.Header, other, e.signer.Sign))
	}
}
