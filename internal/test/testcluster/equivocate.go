package testcluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Equivocate is a node.Options.Behave for a demo cluster. The node follows each prepare with one for another batch.
func Equivocate(_ *message.Config, _ int, signer auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
	return equivocator{next, signer}, nil
}

type equivocator struct {
	host.Outbox
	signer auth.Signer
}

func (e equivocator) ToReplica(seat int, f *wire.Frame) {
	if e.Outbox.ToReplica(seat, f); message.Kind(f.Kind) == message.KindPrepare {
		other := slices.Clone(f.Body)
		other[len(other)-1]++
		e.Outbox.ToReplica(seat, wire.EncodeSigned(f.Header, other, e.signer.Sign))
	}
}
