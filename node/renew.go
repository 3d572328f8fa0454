package node

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Proactive recovery (docs/internals/protocol/membership.md#recovery): a node that was broken into
// unnoticed is one of the f for ever. So each puts a new key in the place of its
// own from time to time, starts from a clean binary, and compares its whole
// state with what the others certify.

// Bounds of the time between two attempts.
const minRenewRetry, maxRenewRetry = 5 * time.Second, 5 * time.Minute

// renewRetry returns the pause that follows the last one. It stays well below the period.
func renewRetry(last, period time.Duration) time.Duration {
	return flow.Backoff(last, minRenewRetry, min(max(period/16, minRenewRetry), maxRenewRetry))
}

// renewal is when node id of n renews a key of a certain age. Each period has a
// time for each node, so that no two renew at once; a key gets at most one and
// a half periods old.
func renewal(since time.Time, period time.Duration, id, n int) time.Time {
	due := since.Truncate(period).Add(period * time.Duration(id) / time.Duration(n))
	for due.Before(since.Add(period / 2)) {
		due = due.Add(period)
	}
	return due
}

// renewalDue is when this node next rotates its key. The caller holds the loop lock.
func (f *folder) renewalDue(period time.Duration) time.Time {
	cfg := f.Directory.Epoch.Config
	since := f.Genesis.KeySince(cfg.At(0), 0)
	if node := f.Directory.Node(f.ID); node != nil && node.KeySince != 0 {
		since = time.UnixMilli(node.KeySince)
	} else if seat := slices.Index(cfg.Members, auth.NewSigner(f.Key).Public()); seat >= 0 {
		since = f.Genesis.KeySince(cfg, seat)
	}
	return renewal(since, period, f.ID, len(f.Directory.Nodes))
}

// renewer asks for a new key when the time has come, and again until the group
// has taken it in: then this node stops with ErrRenewed.
func (n *Node) renewer(ctx context.Context) {
	var due time.Time
	if !n.inLoop(ctx, func() { due = n.folder.renewalDue(n.o.Renew) }) {
		return
	}
	n.o.Log.Info("key rotation scheduled", "at", due.Format(time.RFC3339))
	var pause time.Duration
	for wait := time.Until(due); async.Sleep(ctx, wait); wait = pause {
		pause = renewRetry(pause, n.o.Renew)
		if err := othersReady(ctx, n.o); ctx.Err() != nil {
			return
		} else if err != nil {
			n.o.Log.Warn("key rotation postponed", "reason", err)
			continue
		}
		if groups := damagedGroups(n.o); len(groups) > 0 { // a new key would discard the WAL, which their repair needs
			n.o.Log.Warn("key rotation postponed", "reason", fmt.Sprintf("the stores of groups %v are being salvaged", groups))
			continue
		}
		key, err := n.folder.nextKey()
		if err != nil {
			n.o.Log.Error("cannot create the next key", "error", err)
			continue
		}
		n.inRound(func() { n.renew(key) })
	}
}

// othersReady asks every other member whether it can vote now. An open connection
// does not tell: an idle group sends nothing, so a frozen host stays connected.
func othersReady(ctx context.Context, o Options) error {
	f, err := openFolder(o.Dir) // the running node's copy changes with each epoch
	if err != nil {
		return err
	}
	c, err := admin.Open(f.clientOptions(f.Key, o))
	if err != nil {
		return err
	}
	defer c.Close()
	asking, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dir, err := c.Latest(asking)
	if err != nil {
		return err
	}
	for _, group := range cmp.Or(dir.Node(f.ID), &directory.Node{}).Groups {
		g := dir.Groups[group]
		probes := c.Group(group).Probe(asking)
		if g.Resizing() || len(probes) != len(g.Seats.Nodes) {
			return fmt.Errorf("group %d is changing its members", group)
		}
		for seat, p := range probes {
			switch id := g.Seats.Nodes[seat]; {
			case id == f.ID:
			case p.Report == nil:
				return fmt.Errorf("node %d does not answer", id)
			case p.Report.State != "":
				return fmt.Errorf("node %d is not ready: %q", id, p.Report.State)
			}
		}
	}
	return othersLinked(ctx, c, dir, f.ID)
}

// othersLinked requires that the other members of a node's groups reach each other, as they must to go on without it.
func othersLinked(ctx context.Context, c *admin.Conn, dir *directory.Snapshot, self int) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var asking sync.WaitGroup
	for _, group := range cmp.Or(dir.Node(self), &directory.Node{}).Groups {
		others := slices.DeleteFunc(admin.Voters(dir.Groups[group]), func(n route.Node) bool { return n.ID == self })
		for _, from := range others {
			asking.Go(func() {
				if missed := c.Unreached(ctx, from, group, others, probeTimeout/2); len(missed) > 0 {
					fail(fmt.Errorf("node %d has no link to node %d", from.ID, missed[0].ID))
				}
			})
		}
	}
	asking.Wait()
	return context.Cause(ctx)
}

// renew orders the change of this node's key, unless another node is missing: two
// would be more than the group can stand. The caller has the turn.
func (n *Node) renew(key ed25519.PrivateKey) {
	for _, r := range n.replicas {
		if r.host == nil || !r.host.Unanimous() || slices.ContainsFunc(r.members, (*peer).down) {
			n.o.Log.Warn("key rotation postponed", "reason", "another node is disconnected or behind")
			return
		}
	}
	n.o.Log.Info("requesting key rotation")
	n.core.Renew(auth.NewSigner(key))
}

// replaced says why this node's key is no member's any more: it was renewed, or
// somebody else's came in its place.
func (f *folder) replaced(members []auth.PublicKey) error {
	key, err := files.ReadKey(filepath.Join(f.Path, fileNextKey))
	if err == nil && (slices.Contains(members, auth.NewSigner(key).Public()) || f.Directory.NodeOf(auth.NewSigner(key).Public()) != nil) {
		return ErrRenewed
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return f.whyRetired()
}
