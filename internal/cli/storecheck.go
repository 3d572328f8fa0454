package cli

import (
	"cmp"
	"context"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/server/machineid"
)

// A custom machine would take the bytes of a key-value operation for one of its own, so a
// key-value command first asks the nodes which machine they run, and believes f+1 of them.
//
// A node knows its machine only from a trial on scratch rows, which a wrapper of kv.Machine may
// refuse, for example because it admits only certain keys. So the name alone refuses nothing: the
// command then sends one real read, and goes on if that gets a key-value result. A machine that
// has written rows for that read in the trial is spared it in the default keyspace, where the trial ran.
//
// A key-value store never becomes another machine, so storeFile records that answer, and later
// commands do not ask. Without an answer the command goes on: the group has no quorum.
// With --via it does not ask, because a coordinator relays no question.

// storeFile, in a client directory, holds the ID of a cluster that executes key-value operations.
const storeFile = "key-value"

// clusterMachine returns the ID that f+1 nodes report within a fifth of the timeout, or the zero ID.
func (a *app) clusterMachine(ctx context.Context, c *client.Client) machineid.ID {
	if len(a.routing.via.ids) > 0 {
		return machineid.ID{}
	}
	ctx, cancel := sshagent.WithTimeout(ctx, a.timeout/5)
	defer cancel()
	return machineid.OfCluster(ctx, c)
}

// requireStore refuses a cluster of a custom machine. It reports whether asking again would be of no use.
func (a *app) requireStore(ctx context.Context, c *client.Client) (settled bool, _ error) {
	dir, err := files.FindClient(a.dir)
	if err != nil {
		return true, err
	}
	path, cluster := filepath.Join(dir, storeFile), c.Genesis().ID().String()+"\n"
	if recorded, _ := input.ReadText(path, 256); string(recorded) == cluster || len(a.routing.via.ids) > 0 {
		return true, nil
	}
	switch id := a.clusterMachine(ctx, c); id.Kind {
	case "":
		return false, nil
	case machineid.Custom:
		if foreign, known := a.isForeign(ctx, c); !foreign {
			return known, nil // nothing is recorded, because it may hold only for this key and keyspace
		}
		return true, advice.Refuse("use the program of that machine; its --help lists its commands",
			"this needs a key-value store, and the cluster runs %s", id.Describe())
	}
	_ = files.ReplaceFile(path, []byte(cluster), 0o644) // in a read-only directory, each command asks
	return true, nil
}

// isForeign reports whether a custom machine fails to execute key-value operations in c's keyspace.
func (a *app) isForeign(ctx context.Context, c *client.Client) (foreign, known bool) {
	ctx, cancel := sshagent.WithTimeout(ctx, a.timeout/2)
	defer cancel()
	if cmp.Or(a.keyspace, client.DefaultKeyspace) == client.DefaultKeyspace && machineid.Misread.Ask(ctx, c) == machineid.Yes {
		return true, true
	}
	serves, err := machineid.ServesStore(ctx, c)
	return err == nil && !serves, err == nil
}

// whileStore returns a context that ends, with the refusal as its cause, once the cluster
// turns out to run a custom machine. It is for a server, which may start before the nodes.
func (a *app) whileStore(ctx context.Context, c *client.Client) (_ context.Context, refusal func() error) {
	ctx, cancel := context.WithCancel(ctx)
	refused := make(chan error, 1)
	go func() {
		defer close(refused)
		for pause := 100 * time.Millisecond; ; pause = min(2*pause, 10*time.Minute) {
			if settled, err := a.requireStore(ctx, c); err != nil {
				refused <- err
				cancel()
				return
			} else if settled {
				return
			}
			if !async.Sleep(ctx, pause/2+rand.N(pause/2)) {
				return
			}
		}
	}()
	return ctx, func() error { cancel(); return <-refused }
}
