package unscripted

import (
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

func TestEveryKindHasALayout(t *testing.T) {
	for kind := message.KindRequest; kind.String() != message.Kind(0).String(); kind++ {
		if layouts[kind] == nil {
			t.Errorf("the liar cannot change a %s; add it to layout.go", kind)
		}
	}
}

// A lie that does not verify tests only the decoder.
func TestMostLiesVerify(t *testing.T) {
	cfg := &message.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: message.Defaults()}
	l, c, opener := New(idealsig.Signer{Key: cfg.Members[2]}), seeded{rand.New(rand.NewPCG(1, 2))}, message.NewOpener(cfg, idealsig.Verifier{})
	l.Seat(cfg, 2)
	for _, kind := range []message.Kind{message.KindRequest, message.KindBatch, message.KindPrePrepare, message.KindPrepare, message.KindCommit, message.KindViewChange,
		message.KindNewView, message.KindStatus, message.KindFetch, message.KindHave, message.KindEpochs, message.KindProbe} {
		valid := 0
		for range 100 {
			if m, err := message.Decode(cfg, l.forge(c, kind)); err == nil {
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
