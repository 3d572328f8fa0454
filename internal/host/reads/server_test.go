package reads

import (
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

var left = []byte("left")

// served is a group with its Server.
type served struct {
	*exectest.Group
	*Server
	*local.Accounts
}

func serve(g *exectest.Group) *served {
	p := local.New(g.Executor)
	s := New(g.Executor, &p.Accounts, kv.Machine{}.ChangeSource())
	g.Executed = func(o *pbft.Ordered, out *exec.Outcome) {
		p.Executed(o, &out.Report)
		s.Executed(&out.Report)
	}
	return &served{g, s, &p.Accounts}
}
