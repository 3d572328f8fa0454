package cli

import (
	"context"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/server/machineid"
)

// A custom machine would take the bytes of a key-value operation for one of its own, so a
// key-value command first asks the nodes which machine they run, and believes f+1 of them.
// A key-value store never becomes another machine, so storeFile records that answer, and
// later commands do not ask. Without an answer the command goes on: the group has no quorum,
// is of the first release, or can be reached only through a coordinator, which relays no question.

// storeFile is an empty file in a client directory whose cluster executes key-value operations.
const storeFile = "key-value"

// coordinatedWait is the time that the members get to answer a client that does not expect to reach them.
const coordinatedWait = 300 * time.Millisecond

// requireStore refuses a cluster of a custom machine. It reports whether the cluster's machine is known.
func (a *app) requireStore(ctx context.Context, c *client.Client) (known bool, _ error) {
	dir, err := client.FindFolder(a.dir)
	if err != nil || files.Exists(dir, storeFile) {
		return true, err
	}
	wait := a.timeout / 2
	if len(a.routing.via.ids) > 0 {
		wait = min(wait, coordinatedWait)
	}
	ctx, cancel := sshagent.WithTimeout(ctx, wait)
	defer cancel()
	switch id := machineid.OfCluster(ctx, c); id.Kind {
	case "":
		return false, nil
	case machineid.Custom:
		return true, advice.Refuse("use the program of that machine; its --help lists its commands",
			"this needs a key-value store, and the cluster runs %s", id.Describe())
	}
	_ = files.WriteFile(filepath.Join(dir, storeFile), nil, 0o644) // in a read-only directory, each command asks
	return true, nil
}

// whileStore returns a context that ends, with the refusal as its cause, once the cluster
// turns out to run a custom machine. It is for a server, which may start before the nodes.
func (a *app) whileStore(ctx context.Context, c *client.Client) (_ context.Context, refusal func() error) {
	ctx, cancel := context.WithCancel(ctx)
	refused := make(chan error, 1)
	go func() {
		defer close(refused)
		for pause := 100 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
			if known, err := a.requireStore(ctx, c); err != nil {
				refused <- err
				cancel()
				return
			} else if known {
				return
			}
			select {
			case <-ctx.Done():
				return
			case <-time.After(pause):
			}
		}
	}()
	return ctx, func() error { cancel(); return <-refused }
}
