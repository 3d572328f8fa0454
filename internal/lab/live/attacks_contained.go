package live

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

const (
	// containedMiB is the nodes' memory budget under the attacks that try to exhaust them.
	// It is small, so that these reach the limits within seconds.
	containedMiB = 256

	newcomerTime = 30 * time.Second
)

// otherAddress is where newcomers come from. Everybody else comes from 127.0.0.1.
var otherAddress = netip.MustParseAddr("127.0.0.2")

// containment checks that an attack shuts out no established link and no other address, and
// that the nodes stay within their memory budget.
type containment struct {
	c     *testbed.Cluster
	links []*transport.Link // one to each node, with the honest key and from the attacker's address
	cut   atomic.Int64      // how often they have ended
}

// establish makes those links, which then stay idle.
func establish(ctx context.Context, c *testbed.Cluster) (*containment, error) {
	key, keyErr := client.ReadKey(filepath.Join(c.Dir, "client", client.KeyFile))
	cfg, err := c.Genesis.Config()
	if err := errors.Join(keyErr, err); err != nil {
		return nil, err
	}
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return nil, err
	}
	w, up := &containment{c: c}, atomic.Int64{}
	for id, node := range c.Nodes {
		w.links = append(w.links, transport.Dial(transport.DialOptions{Address: node.Address, Want: transport.Key(cfg.Members[id]), Identity: identity, Inbox: transport.NewInbox(0),
			Up: func(*transport.Link) { up.Add(1) }, Down: func(*transport.Link) { w.cut.Add(1) }}))
	}
	ctx, cancel := context.WithTimeout(ctx, newcomerTime)
	defer cancel()
	err = launch.Await(ctx, func() error {
		if int(up.Load()) < len(w.links) {
			return errors.New("a client cannot connect to all nodes, even without an attack")
		}
		return nil
	})
	if err != nil {
		w.close()
	}
	return w, err
}

func (w *containment) close() {
	for _, l := range w.links {
		l.Close()
	}
}

// check must be called during the attack.
func (w *containment) check(ctx context.Context) error {
	if err := w.admitNewcomer(ctx); err != nil {
		return w.c.Blame(ctx, fmt.Errorf("a client at another address was shut out: %w", err))
	}
	cut := w.cut.Load()
	peak, err := peakMemoryMiB(w.c)
	return errors.Join(err, w.c.Require(cut == 0, "established links were cut %d times", cut),
		w.c.Require(peak <= containedMiB, "a node has used %d MiB, with a budget of %d MiB", peak, containedMiB))
}

// admitNewcomer has a new client at another address connect to every node, and write.
func (w *containment) admitNewcomer(ctx context.Context) error {
	addresses := map[int]string{}
	for id, node := range w.c.Nodes {
		p, err := proxy.NewFrom(otherAddress, node.Address)
		if err != nil {
			return err
		}
		defer p.Close()
		addresses[id] = p.Address()
	}
	c, err := client.Open(client.Options{Dir: w.c.Dir, Addresses: addresses})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, newcomerTime)
	defer cancel()
	if _, _, err := c.Put(ctx, kv.Put{Key: []byte("newcomer")}); err != nil {
		return err
	}
	return launch.Await(ctx, func() error {
		for _, p := range c.Probe(ctx) {
			if !p.Connected {
				return fmt.Errorf("node %d: %s", p.ID, p.Failure)
			}
		}
		return nil
	})
}
