package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
	"github.com/tagma-db/tagma/sim/internal/tenure"
)

// Otherwise a slot that one correct replica has missed would end the check of its view's primary.
func TestCheckOfPrimariesIsToldOfCommittedSlots(t *testing.T) {
	cfg := &message.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: message.Defaults()}
	watch := tenure.New(cfg, func(seat int) bool { return seat < 2 })
	vote := func(kind message.Kind, seat uint16, seq uint64) {
		var body wire.Writer
		body.U64(0)
		body.U64(seq)
		digest := wire.Digest{1}
		watch.Sent(wire.EncodeSigned(wire.Header{Kind: uint8(kind), Author: seat}, append(body.B, digest[:]...), idealsig.Signer{Key: cfg.Members[seat]}.Sign), true)
	}
	vote(message.KindPrePrepare, 0, 1)
	tenures{{}: {Watch: watch}}.event(&replica{n: &node{}, cfg: cfg}, pbft.Event{Kind: pbft.EventCommitted, Seq: 1})
	vote(message.KindPrePrepare, 0, 2)
	if vote(message.KindPrepare, 1, 2); !watch.Settled() {
		t.Error("the view does not settle above a committed slot")
	}
}
