package testbed

import (
	"context"
	"crypto/ed25519"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
	"github.com/tagma-db/tagma/internal/transport"
)

// DownTime is how long a campaign usually leaves a killed node down.
const DownTime = 2 * time.Second

// Signal sends a signal to the node's own process, without waiting for its effect.
func (p *Node) Signal(signal os.Signal) error {
	process, err := os.FindProcess(p.Pid())
	if err != nil {
		return err
	}
	return errors.Join(process.Signal(signal), process.Release())
}

// Strike is kill -9. Gone is closed when the process has ended.
func (p *Node) Strike() { _ = p.Signal(os.Kill) } // it fails only if the process has ended

// Stop kills the node unless it has ended, waits for it, and forgets the process.
func (p *Node) Stop() {
	kill([]*Node{p})
	p.Run = nil
}

// Kill ends nodes at the same moment, and returns those that were running.
func (c *Cluster) Kill(ids ...int) []*Node {
	var nodes []*Node
	for _, id := range ids {
		nodes = append(nodes, c.Nodes[id])
	}
	return kill(nodes)
}

func kill(nodes []*Node) (killed []*Node) {
	for _, p := range nodes {
		if p.Up() {
			p.Strike()
			killed = append(killed, p)
		}
	}
	for _, p := range killed {
		<-p.Gone
	}
	return killed
}

// Restart kills a node, and starts it again after a time.
func (c *Cluster) Restart(ctx context.Context, id int, down time.Duration) error {
	c.Kill(id)
	async.Sleep(ctx, down)
	return c.Start([]int{id})
}

// Misbehave gives the node a behaviour of tagma start --byzantine, from its next start on.
func (p *Node) Misbehave(behaviour string) { p.Flags = []string{"--byzantine", behaviour} }

// WhilePaused stops the node's process until meanwhile returns.
func (p *Node) WhilePaused(meanwhile func() error) error {
	if p.Run == nil {
		return os.ErrProcessDone
	}
	return inject.WhilePaused(p.Run, meanwhile)
}

// WhileHoarded lowers the node's limit on open files, and holds more connections than that until
// meanwhile returns: some with a client's key, and the others without a handshake.
func (p *Node) WhileHoarded(key ed25519.PrivateKey, meanwhile func() error) error {
	if !p.Up() {
		return os.ErrProcessDone
	}
	const limit = 256
	return inject.WithFileLimit(p.Pid(), limit, func() error {
		release, err := hoardLinks(p.Address, key)
		if err != nil {
			return err
		}
		defer release()
		defer inject.Occupy(p.Address, limit, "")()
		return meanwhile()
	})
}

// hoardLinks keeps dozens of connections to a node with one key.
func hoardLinks(address string, key ed25519.PrivateKey) (release func(), _ error) {
	identity, err := transport.NewIdentity(key)
	if err != nil {
		return nil, err
	}
	links, inbox := make([]*transport.Link, 56), transport.NewInbox(0)
	for i := range links {
		links[i] = transport.Dial(transport.DialOptions{Address: address, AnyKey: true, Identity: identity, Inbox: inbox})
	}
	return func() {
		for _, l := range links {
			l.Close()
		}
	}, nil
}

// SlowLinks gives each proxied link, and each firewall, a random latency between least and most, in each direction.
func (c *Cluster) SlowLinks(least, most time.Duration) {
	for link := range c.Links.All {
		link.Latency.Store(int64(least + rand.N(most-least)))
	}
	for _, f := range c.firewalls {
		f.proxy.Latency.Store(int64(least + rand.N(most-least)))
	}
}

// Congest delays all links of a node by 20 ms and limits them to 10 Mbit/s, until end is called.
// It needs [Cluster.AddProxies].
func (c *Cluster) Congest(id int) (end func()) {
	return inject.Hinder(c.Links.Around(id), proxy.Fault{Delay: 20 * time.Millisecond, Rate: 10e6 / 8})
}

// Silence keeps some nodes from hearing one, which still hears them, until end is called.
// It needs [Cluster.AddProxies].
func (c *Cluster) Silence(id int, deaf []int) (end func()) {
	var ways []*proxy.Way
	for _, other := range deaf {
		ways = append(ways, c.Links.Ways(id, other)...)
	}
	return inject.Hinder(ways, proxy.Fault{Hole: true})
}

// Isolate holds back all bytes between some nodes and the other nodes, the clients and the operators,
// until end is called. No connection breaks. It needs [Cluster.AddFirewalls] and [Cluster.AddProxies].
func (c *Cluster) Isolate(ids []int) (end func()) {
	var ways []*proxy.Way
	for from, row := range c.Links {
		for to, link := range row {
			if slices.Contains(ids, from) != slices.Contains(ids, to) {
				ways = append(ways, &link.There, &link.Back)
			}
		}
	}
	for id, f := range c.firewalls {
		if slices.Contains(ids, id) {
			ways = append(ways, &f.proxy.There, &f.proxy.Back)
		}
	}
	return inject.Hinder(ways, proxy.Fault{Hole: true})
}

// Disconnect breaks and refuses the connections between two nodes, until end is called.
// It needs [Cluster.AddProxies].
func (c *Cluster) Disconnect(a, b int) (end func()) {
	return inject.Hinder(c.Links.Ways(a, b), proxy.Fault{Cut: true})
}

// Hide cuts clients and operators off from some nodes, which the other nodes still reach, until end
// is called. It needs [Cluster.AddFirewalls].
func (c *Cluster) Hide(ids []int) (end func()) {
	var ways []*proxy.Way
	for _, id := range ids {
		ways = append(ways, &c.firewalls[id].proxy.There)
	}
	return inject.Hinder(ways, proxy.Fault{Cut: true})
}
