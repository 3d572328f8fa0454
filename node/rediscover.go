package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/transport"
)

// spawn runs a task whose context ends when the node stops. The stop waits for it.
func (n *Node) spawn(task func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() { <-n.closing; cancel() }()
	n.tasks.Go(func() { task(ctx) })
}

// rediscover reconnects a node whose peers have changed their keys while it was away.
// Its links expect the old keys, so the directory cannot reach it over them.
func (n *Node) rediscover(ctx context.Context) {
	for {
		select {
		case <-n.peers.mismatch:
		case <-ctx.Done():
			return
		}
		for pause := time.Second; async.Sleep(ctx, pause) && n.isolated(); pause = flow.Backoff(pause, time.Second, time.Minute) {
			if err := n.refreshDirectory(ctx); err != nil {
				n.o.Log.Warn("cannot fetch the cluster directory", "error", err)
			}
		}
	}
}

// isolated reports whether at least half of the links are down, one of them over keys.
func (n *Node) isolated() bool {
	defer n.wake() // a frame that arrives meanwhile is left to the holder of the loop lock
	n.turn.Lock()
	defer n.turn.Unlock()
	if n.over {
		return false
	}
	down, mismatched := 0, false
	for _, x := range n.peers.nodes {
		if x.down() {
			down, mismatched = down+1, mismatched || x.mismatched.Load()
		}
	}
	return mismatched && 2*down >= len(n.peers.nodes)
}

// refreshDirectory asks whoever listens at the known addresses.
func (n *Node) refreshDirectory(ctx context.Context) error {
	f, err := openFolder(n.o.Dir) // the running node's copy needs the loop lock
	if err != nil {
		return err
	}
	before := f.Directory.Version
	f.fetchDirectory(ctx, n.peers.identity, n.o)
	if next, err := files.ReadKey(filepath.Join(f.Path, fileNextKey)); err == nil && f.Directory.Version == before {
		identity, err := transport.NewIdentity(next) // it may have stopped during a key rotation
		if err != nil {
			return err
		}
		f.fetchDirectory(ctx, identity, n.o)
	}
	if f.Directory.Version > before {
		u := f.Directory.Export()
		n.inRound(func() { _ = n.core.Learn(u) }) // it is refused only if the node knows later epochs by now
	}
	return nil
}
