// Faultynode runs a demo's node that reports a given text as its state.
//
//	faultynode NODE-DIR TEXT
package main

import (
	"context"
	"log"
	"os"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/node"
)

type outbox struct {
	host.Outbox
	cfg  *message.Config
	seat int
}

func (o outbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	if m, err := message.Decode(o.cfg, f); err == nil {
		if report, ok := m.Report(); ok {
			report.State = os.Args[2]
			f = report.Frame(o.cfg, o.seat)
		}
	}
	o.Outbox.ToClient(key, f)
}

func main() {
	log.Fatal(node.Run(context.Background(), node.Options{Dir: os.Args[1],
		Behave: func(cfg *message.Config, seat int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
			return outbox{next, cfg, seat}, nil
		}}))
}
