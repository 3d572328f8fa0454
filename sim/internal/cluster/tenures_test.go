package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
	"github.com/tagma-db/tagma/sim/internal/tenure"
	"github.com/tagma-db/tagma/wire"
)

// Otherwise a slot that one correct replica has missed would end the check of its view's primary.
func TestCheckOfPrimariesIsToldOfCommittedSlots(t *testing.T) {
	cfg := &pbft.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: pbft.Defaults()}
	watch := tenure.New(cfg, func(seat int) bool { return seat < 2 })
	vote := func(kind pbft.Kind, seat uint16, seq uint64) {
		var body wire.Writer
		body.U64(0)
		body.U64(seq)
		digest := wire.Digest{1}
		watch.Sent(wire.EncodeSigned(wire.Header{Kind: uint8(kind), Author: seat}, append(body.B, digest[:]...), idealsig.Signer{Key: cfg.Members[seat]}.Sign), true)
	}
	vote(pbft.KindPrePrepare, 0, 1)
	tenures{{}: {Watch: watch}}.event(&replica{n: &node{}, cfg: cfg}, pbft.Event{Kind: pbft.EventCommitted, Seq: 1})
	vote(pbft.KindPrePrepare, 0, 2)
	if vote(pbft.KindPrepare, 1, 2); !watch.Settled() {
		t.Error("the view does not settle above a committed slot")
	}
}
