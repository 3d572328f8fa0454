package unscripted

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

func TestEveryKindHasALayout(t *testing.T) {
	for kind := pbft.KindRequest; kind.String() != pbft.Kind(0).String(); kind++ {
		if layouts[kind] == nil {
			t.Errorf("the liar cannot change a %s; add it to layout.go", kind)
		}
	}
}

// A lie that does not verify tests only the decoder.
func TestMostLiesVerify(t *testing.T) {
	cfg := &pbft.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: pbft.Defaults()}
	l, c, opener := New(idealsig.Signer{Key: cfg.Members[2]}), seeded{rand.New(rand.NewPCG(1, 2))}, pbft.NewOpener(cfg, idealsig.Verifier{})
	l.Seat(cfg, 2)
	for _, kind := range []pbft.Kind{pbft.KindRequest, pbft.KindBatch, pbft.KindPrePrepare, pbft.KindPrepare, pbft.KindCommit, pbft.KindViewChange,
		pbft.KindNewView, pbft.KindStatus, pbft.KindFetch, pbft.KindHave, pbft.KindEpochs, pbft.KindProbe} {
		valid := 0
		for range 100 {
			if m, err := pbft.Decode(cfg, l.forge(c, kind)); err == nil {
				if _, err := opener.Open(m); err == nil {
					valid++
				}
			}
		}
		if valid < 70 {
			t.Errorf("only %d of 100 lies of kind %s verify", valid, kind)
		}
	}
}
