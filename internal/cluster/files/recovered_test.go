package files

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Recovery requires the signature of an operator.
func TestRecoveredIsSigned(t *testing.T) {
	g := testGenesis(4)
	g.Operators = []string{publicHex(101), publicHex(102)}
	base := message.Checkpoint{Seq: 7, Time: 5, Root: wire.Digest{3}}
	g.Recover(wire.Digest{9}, base)
	if _, err := DecodeGenesis(g.Encode()); err == nil {
		t.Error("a genesis that nobody signed is taken")
	}
	g.Sign(auth.NewSigner(testKey(101)))
	read, err := DecodeGenesis(g.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if cfg, err := read.Config(); err != nil || cfg.Base != base {
		t.Errorf("the cluster begins with %+v, %v", cfg.Base, err)
	}
	for _, change := range []func(){
		func() { read.Recovered.Slot++ },
		func() { read.Recovered.Slot--; read.Nodes[2].Key = publicHex(50) },
	} {
		if change(); read.check() == nil {
			t.Error("another genesis than was signed is taken")
		}
	}
	g.Sign(auth.NewSigner(testKey(102)))
	if g.check() == nil {
		t.Error("the signature of another than the first operator is taken")
	}
}
