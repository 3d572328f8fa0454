package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// A node without state starts although its files show only an old protocol version (files.CheckServed). An old
// directory that it then fetches proves nothing, because a faulty or lagging peer may have sent it. So the node asks
// group 0 as a client, whose calls fail once a quorum has stated an old version.

// askServed fails if the cluster runs a protocol version that nodes no longer serve. No answer is no failure.
func (f *folder) askServed(ctx context.Context, c *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := c.ControlPlane().Read(ctx, control.EncodeOp(0, &control.Version{}))
	return f.unserved(err)
}

// unserved returns the node's error for that of a call to an old cluster, and nil for any other.
func (f *folder) unserved(err error) error {
	if e, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, errors.ErrUnsupported) {
		return advice.Wrap(ErrOtherVersion, e.Next, "%s: %s", f.Path, e.Cause)
	}
	return nil
}

// checkFetched is askServed for a newcomer, unless the directory that it has fetched makes that needless.
func (f *folder) checkFetched(ctx context.Context, key ed25519.PrivateKey, o Options) error {
	if files.Served(f.Genesis, f.Directory.Snapshot) {
		return nil
	}
	c, err := f.open(key, o)
	if err != nil {
		return err
	}
	defer c.Close()
	return f.askServed(ctx, c)
}

// stopUnlessServed asks the cluster until the node has saved a directory of a served version, or has been stopped.
func (n *Node) stopUnlessServed(ctx context.Context) {
	f, err := openFolder(n.o.Dir) // the running node's copy needs the loop lock
	var c *client.Client
	if err == nil {
		c, err = f.open(f.Key, n.o)
	}
	if err != nil {
		n.o.Log.Warn("cannot ask for the cluster's protocol version", "error", err)
		return
	}
	defer c.Close()
	for pause := time.Duration(0); async.Sleep(ctx, pause); pause = flow.Backoff(pause, 100*time.Millisecond, 10*time.Second) {
		if saved, err := files.ReadDirectory(f.Path, f.Genesis); err == nil && files.Served(f.Genesis, saved.Snapshot) {
			return
		}
		if err := f.askServed(ctx, c); err != nil {
			_ = n.act(func() error { return err }, nil) // Wait returns it
			return
		}
	}
}
