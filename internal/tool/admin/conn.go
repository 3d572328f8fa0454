package admin

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft"
)

const (
	stragglerTime = 300 * time.Millisecond // for the other nodes, once enough have answered
	pollInterval  = 50 * time.Millisecond
)

var errUnreadable = client.Refuse("use the release of tagma that the nodes run", "the group's result cannot be decoded")

// Conn is a connection to a cluster's control plane. It is safe for concurrent use.
// A call ends at its context's deadline or, if there is none, after Options.Timeout.
type Conn struct {
	root    *client.Client // group 0's cluster keyspace
	plane   client.ControlPlane
	timeout time.Duration

	// Callers make links of their own with these.
	key          files.Key
	addresses    map[int]string
	coordinators []int // through which all operations go

	mu       sync.Mutex
	copy     *directory.Copy
	policies map[uint64]uint64 // by group: the newest policy that it has confirmed to this Conn
}

// Open connects with a client, operator or node key. It ignores o.Keyspace.
func Open(o client.Options) (*Conn, error) {
	o.Keyspace = string(pbft.ClusterKeyspace)
	root, err := client.Open(o)
	if err != nil {
		return nil, err
	}
	c := &Conn{root: root, plane: root.ControlPlane(), timeout: cmp.Or(max(o.Timeout, 0), client.DefaultTimeout), policies: map[uint64]uint64{}}
	if dir, missing := files.FindClient(o.Dir); o.Dir != "" && missing == nil {
		c.copy, err = files.ReadClientDirectory(dir, root.Genesis())
	} else {
		c.copy, err = files.FirstDirectory(root.Genesis(), o.Epochs)
	}
	c.key, c.addresses, c.coordinators = files.PrivateKey(o.Key), o.Addresses, o.Coordinators
	if err == nil && (o.Genesis == nil || o.Key == nil) {
		_, _, c.key, err = files.ReadClient(o.Dir)
	}
	if err != nil {
		root.Close()
		return nil, err
	}
	c.copy.Reader = c.key.Public()
	c.share()
	return c, nil
}

// Close ends the connection, and all clients that Group has returned.
func (c *Conn) Close() { c.root.Close() }

// Group returns a client of one group's cluster keyspace. The group must be in the genesis
// or in a directory that this Conn has returned. The client needs no closing.
func (c *Conn) Group(id uint64) *client.Client { return c.plane.Group(id) }

// Key returns the key with which it has connected.
func (c *Conn) Key() files.Key { return c.key }

// Genesis returns the cluster's genesis.
func (c *Conn) Genesis() *client.Genesis { return c.root.Genesis() }

// KnownClients returns the present and former client keys with their names, as of the last call of Directory or View.
func (c *Conn) KnownClients() directory.KnownClients {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.copy.KnownClients()
}

// Export returns the newest fetched directory, for files.WriteDirectory.
func (c *Conn) Export() *directory.Update {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.copy.Export()
}

// share returns the newest fetched directory, and lets the clients route by it.
func (c *Conn) share() *directory.Snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.root.Config().Cluster != c.copy.Epoch.Config.Cluster { // the client has followed a restore or a recovery
		if first, err := files.FirstDirectory(c.root.Genesis(), nil); err == nil { // it has accepted that genesis
			c.copy, first.Reader = first, c.key.Public()
		}
	}
	c.copy.Epoch = c.copy.Epoch.After(0, c.root.ControlPlane().Closings())
	c.plane.Adopt(c.copy.Snapshot, c.copy.Epoch)
	return c.copy.Snapshot
}

func (c *Conn) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return sshagent.WithTimeout(ctx, c.timeout)
}

// Directory returns a directory that has every change completed before the call.
// It needs a quorum of group 0.
func (c *Conn) Directory(ctx context.Context) (*directory.Snapshot, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	current, err := decodeResult(c.plane.Read(ctx, control.EncodeOp(0, &control.Version{})))
	if err != nil {
		return nil, cmp.Or(Interrupted(ctx), err)
	}
	suffices := func(s *directory.Snapshot) bool { return s.Version >= current.Version && s.Suits(c.key.Public()) }
	for s := c.share(); ; {
		if !suffices(s) {
			s, _ = c.fetch(ctx, current.Version)
		}
		if suffices(s) {
			return s, nil
		}
		if !async.Sleep(ctx, pollInterval) {
			return nil, cmp.Or[error](Interrupted(ctx), client.Refuse("try again; see `tagma status`", "no node has sent a certificate for directory version %d in time", current.Version))
		}
	}
}

// Latest returns the newest certified directory that a reachable node has. It needs no
// quorum.
func (c *Conn) Latest(ctx context.Context) (*directory.Snapshot, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	s, answers := c.fetch(ctx, ^uint64(0))
	if answers == 0 {
		return nil, cmp.Or(Interrupted(ctx), c.plane.Unreachable())
	}
	return s, nil
}

// fetch downloads from the reachable nodes, and stops early at a wanted version.
func (c *Conn) fetch(ctx context.Context, wanted uint64) (s *directory.Snapshot, answers int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	nodes, size := c.plane.Reachable(ctx), c.root.Config().Size()
	c.share() // the search for nodes may have led to a successor cluster
	answers = askAll(ctx, nodes[:min(len(nodes), 2*int(size))], size.Weak(), func(ctx context.Context, n route.Node) bool {
		version, ok := c.download(ctx, n)
		if version >= wanted {
			cancel()
		}
		return ok
	})
	return c.share(), answers
}

// download updates the copy from one node. A redacted copy that no longer suits the key lacks old rows, so it is replaced.
func (c *Conn) download(ctx context.Context, n route.Node) (version uint64, ok bool) {
	c.mu.Lock()
	old, known, redacted := c.copy, c.copy.Epoch.Chain, c.copy.Redacted
	suits := old.Suits(old.Reader)
	c.mu.Unlock()
	if suits {
		if version, err := c.downloadInto(ctx, old, n); !redacted || !errors.Is(err, directory.ErrRedacted) {
			return version, err == nil
		}
	}
	fresh, err := files.FirstDirectory(c.Genesis(), known)
	if err != nil {
		return 0, false
	}
	fresh.Reader = c.key.Public()
	if version, err = c.downloadInto(ctx, fresh, n); err != nil {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if sameCluster := fresh.Epoch.Config.Cluster == c.copy.Epoch.Config.Cluster; sameCluster && version >= c.copy.Version {
		c.copy = fresh
	}
	return version, true
}

func (c *Conn) downloadInto(ctx context.Context, target *directory.Copy, n route.Node) (version uint64, _ error) {
	var d directory.Download
	for more := true; more; {
		c.mu.Lock()
		cursor := d.Cursor(target)
		c.mu.Unlock()
		answer, err := c.Ask(ctx, n, 0, &control.GetDirectory{Cursor: cursor})
		page, ok := answer.(*control.DirectoryPage)
		if err != nil || !ok {
			return 0, cmp.Or(err, directory.ErrUnproven)
		}
		c.mu.Lock()
		more, err = d.Take(target, &page.Update)
		version = target.Version
		c.mu.Unlock()
		if err != nil {
			return 0, err
		}
	}
	return version, nil
}

// askAll runs ask for all nodes at once and counts its successes. After enough of them
// the others have stragglerTime left.
func askAll(ctx context.Context, nodes []route.Node, enough int, ask func(context.Context, route.Node) bool) (answers int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan bool)
	for _, n := range nodes {
		go func() { results <- ask(ctx, n) }()
	}
	for range nodes {
		if <-results {
			if answers++; answers == enough {
				time.AfterFunc(stragglerTime, cancel)
			}
		}
	}
	return answers
}

// Ask sends a message about a group to one node, and returns its unverified answer.
func (c *Conn) Ask(ctx context.Context, n route.Node, group uint64, m control.Message) (control.Message, error) {
	return c.plane.Ask(ctx, n, group, m)
}

// Do has a group order an operation. A refusal is returned in the result and as a client.Error.
func (c *Conn) Do(ctx context.Context, group uint64, op control.Op) (control.Result, error) {
	return decodeResult(c.Order(ctx, group, op))
}

// Order has a group order an operation, and returns its encoded result. Queries, and the holds
// of a backup, which expire, do not count as changes of the command.
func (c *Conn) Order(ctx context.Context, group uint64, op control.Op) ([]byte, error) {
	switch op := op.(type) {
	case *control.Version, *control.GetPolicy, *control.Backup, *control.HoldParts:
		ctx = outcome.Unrecorded(ctx)
	case *control.Restore:
		if op.Step == control.RestoreQuery {
			ctx = outcome.Unrecorded(ctx)
		}
	}
	return c.Group(group).Do(ctx, control.EncodeOp(group, op))
}

func decodeResult(raw []byte, err error) (r control.Result, _ error) {
	switch {
	case err != nil:
		return r, err
	case codec.Decode(raw, &r) != nil:
		return control.Result{}, errUnreadable
	}
	return r, refusal(r.Refusal)
}

// Progress returns the unverified accounts of a group's members and learners, by node ID.
// It asks those that the last fetched directory lists.
func (c *Conn) Progress(ctx context.Context, group uint64) map[int]control.Progress {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	s, all := c.share(), map[int]control.Progress{}
	g := s.Group(group)
	if g == nil {
		return all
	}
	var nodes []route.Node
	for _, id := range g.Involved() {
		nodes = append(nodes, route.Node{ID: id, Node: s.Node(id).Node})
	}
	var mu sync.Mutex
	askAll(ctx, nodes, g.Seats.Size().Weak(), func(ctx context.Context, n route.Node) bool {
		answer, _ := c.Ask(ctx, n, group, &control.GetProgress{})
		p, ok := answer.(*control.Progress)
		if ok {
			mu.Lock()
			defer mu.Unlock()
			all[n.ID] = *p
		}
		return ok
	})
	return all
}
