package testbed

import (
	"cmp"
	"maps"
	"net/netip"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
)

// hiddenPorts is how far above its registered port a node listens behind a firewall.
const hiddenPorts = 100

// firewall is a proxy at a node's registered address, which only clients and operators use.
type firewall struct {
	proxy  *proxy.Proxy
	behind string // where the node listens
}

// AddFirewalls puts a proxy in front of each node, for [Cluster.Hide]. It must precede AddProxies and
// the first start. Proxies cost CPU time, so a cluster has only those that its campaign asks for.
func (c *Cluster) AddFirewalls() error {
	for _, n := range c.Nodes {
		registered := netip.MustParseAddrPort(n.Address)
		behind := netip.AddrPortFrom(registered.Addr(), registered.Port()+hiddenPorts).String()
		front, err := proxy.NewAt(nil, n.Address, behind)
		if err != nil {
			return err
		}
		c.firewalls = append(c.firewalls, firewall{front, behind})
	}
	return nil
}

func (c *Cluster) closeFirewalls() {
	for _, f := range c.firewalls {
		f.proxy.Close()
	}
}

// AddProxies puts a proxy on every link, on the host of the node that connects.
func (c *Cluster) AddProxies() (err error) {
	for id, p := range c.Nodes {
		err = cmp.Or(err, c.Links.Add(id, p.Host, c.listenAddresses()))
	}
	return err
}

// listenAddresses are where the nodes listen, by id.
func (c *Cluster) listenAddresses() (list []string) {
	for _, n := range c.Nodes {
		list = append(list, n.Address)
	}
	for id, f := range c.firewalls {
		list[id] = f.behind
	}
	return list
}

// addressFlags tell a node where to listen and where its peers are, if not at the registered addresses.
func (c *Cluster) addressFlags(id int) []string {
	addresses := map[int]string{}
	for other, f := range c.firewalls {
		addresses[other] = f.behind
	}
	maps.Copy(addresses, c.Links.Addresses(id))
	return inject.AddressFlags(addresses)
}
