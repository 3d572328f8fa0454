package inject

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/lab/netns"
	"github.com/tagma-db/tagma/internal/lab/proxy"
)

// Links has the proxies of a cluster, by the node that connects and then by its peer. A link
// without one is direct, which saves CPU time.
type Links map[int]map[int]*proxy.Proxy

// Add gives a node a proxy to each other address, whose index is a node's ID. The proxies run on
// host, or on this machine if that is nil.
func (l Links) Add(from int, host *netns.Host, addresses []string) error {
	l[from] = map[int]*proxy.Proxy{}
	for to, address := range addresses {
		if to == from {
			continue
		}
		link, err := proxy.New(host, address)
		if err != nil {
			return err
		}
		l[from][to] = link
	}
	return nil
}

// Addresses returns where a node finds the peers to which it has proxies.
func (l Links) Addresses(from int) map[int]string {
	addresses := map[int]string{}
	for to, link := range l[from] {
		addresses[to] = link.Address()
	}
	return addresses
}

// AddressFlags returns the flags that tell `tagma start` where nodes are.
func AddressFlags(addresses map[int]string) (flags []string) {
	for id, address := range addresses {
		flags = append(flags, "--address", fmt.Sprintf("%d=%s", id, address))
	}
	return flags
}

// All yields each proxy.
func (l Links) All(yield func(*proxy.Proxy) bool) {
	for _, row := range l {
		for _, link := range row {
			if !yield(link) {
				return
			}
		}
	}
}

// Ways returns how one node sends to another, whichever of them has connected.
func (l Links) Ways(from, to int) (ways []*proxy.Way) {
	if link := l[from][to]; link != nil {
		ways = append(ways, &link.There)
	}
	if link := l[to][from]; link != nil {
		ways = append(ways, &link.Back)
	}
	return ways
}

// Around returns all ways to and from a node.
func (l Links) Around(id int) (ways []*proxy.Way) {
	for other := range l {
		ways = append(append(ways, l.Ways(id, other)...), l.Ways(other, id)...)
	}
	return ways
}

// Close closes all proxies.
func (l Links) Close() {
	for link := range l.All {
		link.Close()
	}
}

// Hinder puts a fault on some ways until end is called.
func Hinder(ways []*proxy.Way, f proxy.Fault) (end func()) {
	set := func(f proxy.Fault) {
		for _, w := range ways {
			w.Set(f)
		}
	}
	set(f)
	return func() { set(proxy.Fault{}) }
}
