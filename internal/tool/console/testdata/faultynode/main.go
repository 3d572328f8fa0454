// Faultynode runs a demo's node that reports a given text as its state.
//
//	faultynode NODE-DIR TEXT
package main

import (
	"context"
	"log"
	"os"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

type outbox struct {
	host.Outbox
	cfg  *pbft.Config
	seat int
}

func (o outbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	if m, err := pbft.Decode(o.cfg, f); err == nil {
		if report, ok := m.Report(); ok {
			report.State = os.Args[2]
			f = report.Frame(o.cfg, o.seat)
		}
	}
	o.Outbox.ToClient(key, f)
}

func main() {
	log.Fatal(node.Run(context.Background(), node.Options{Dir: os.Args[1],
		Behave: func(cfg *pbft.Config, seat int, _ auth.Signer, next host.Outbox, _ func(pbft.Ticks, func())) (host.Outbox, error) {
			return outbox{next, cfg, seat}, nil
		}}))
}
