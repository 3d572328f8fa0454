package mix

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/proxy"
)

// hiddenPorts is how far above its registered port a node listens behind a firewall.
const hiddenPorts = 100

// network holds the proxies of the nodes with which a cluster starts. Later nodes have none.
type network struct {
	listen []string       // by ID
	fronts []*proxy.Proxy // by ID, at the registered addresses, which only clients and operators use
	links  inject.Links
}

// newNetwork makes only the proxies that are asked for, because they cost CPU time.
func newNetwork(nodes []*node, links, fronts bool) (*network, error) {
	w := &network{links: inject.Links{}}
	for to, n := range nodes {
		w.listen = append(w.listen, n.address)
		if fronts {
			registered := netip.MustParseAddrPort(n.address)
			w.listen[to] = netip.AddrPortFrom(registered.Addr(), registered.Port()+hiddenPorts).String()
			front, err := proxy.NewAt(nil, n.address, w.listen[to])
			if err != nil {
				w.close()
				return nil, err
			}
			w.fronts = append(w.fronts, front)
		}
	}
	for from := 0; links && from < len(nodes); from++ {
		if err := w.links.Add(from, nil, w.listen); err != nil {
			w.close()
			return nil, err
		}
	}
	return w, nil
}

// flags tell a node where to listen, and where its peers are.
func (w *network) flags(id int) []string {
	addresses := maps.Collect(slices.All(w.listen))
	maps.Copy(addresses, w.links.Addresses(id))
	return inject.AddressFlags(addresses)
}

func (w *network) close() {
	w.links.Close()
	for _, p := range w.fronts {
		p.Close()
	}
}
