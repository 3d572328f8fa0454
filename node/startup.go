package node

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// startupPoll is how often a node that is not ready yet checks whether it is.
const startupPoll = 100 * time.Millisecond

// steadyPolls is how many checks in a row must find a node ready. One is not enough: a restarted
// node joins its view before it learns what it has missed, and can then be unready again.
const steadyPolls = 10

func (n *Node) spawnStartupReport() {
	firstStart := n.isFirstStart()
	n.spawn(func(ctx context.Context) { reportStartup(ctx, n.state, firstStart, n.o.Startup) })
}

// reportStartup calls report, which is Options.Startup, until the node is ready.
//
// A rolling restart goes on to the next node once this one has started, so a restarted node has
// started only when it is ready. No timeout may stand in for that: a node that reaches no peer cannot
// tell a cold start of the whole cluster from a fault of its own network. The exception is the first
// start of a founding member. Its cluster has never relied on it, and whoever installs the nodes one
// after another would wait for ever at the first.
func reportStartup(ctx context.Context, state func(context.Context) (state, bool), firstStart bool, report func(started bool, status string)) {
	for reported, steady := "", 0; ; {
		s, running := state(ctx)
		if !running {
			return
		}
		why := s.whyUnready()
		if steady++; why != "" {
			steady = 0
		}
		if steady == steadyPolls {
			report(true, "")
			return
		}
		if why != "" && why != reported {
			reported = why
			report(firstStart, "not ready: "+why)
		}
		if !async.Sleep(ctx, startupPoll) {
			return
		}
	}
}

// isFirstStart reports whether a node of the genesis, in whichever groups, runs for the first time. A node
// that has joined later also has a new WAL, but it has another key.
func (n *Node) isFirstStart() bool {
	key := n.peers.identity.Key()
	_, id := files.Listed(n.folder.Genesis, auth.PublicKey(key).String())
	return id >= 0 && n.disk.wal.Boot() == 2 // creating the WAL was its first boot
}
