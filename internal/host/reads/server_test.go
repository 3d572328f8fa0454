package reads

import (
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

var left = []byte("left")

// served is a group with its Server.
type served struct {
	*exectest.Group
	*Server
}

func serve(g *exectest.Group) *served {
	s := New(g.Executor, kv.Machine{}.ChangeSource())
	g.Executed = func(_ *pbft.Ordered, out *exec.Outcome) { s.Executed(&out.Report) }
	return &served{g, s}
}
