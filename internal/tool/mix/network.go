package mix

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/tagma-db/tagma/internal/tool/proxy"
)

// hiddenPorts is how far above its registered port a node listens behind a firewall.
const hiddenPorts = 100

// network holds the proxies of the nodes with which a cluster starts. Later nodes have none.
type network struct {
	listen []string                // by ID
	fronts []*proxy.Proxy          // by ID, at the registered addresses, which only clients and operators use
	links  map[[2]int]*proxy.Proxy // by the node that connects, and its peer
}

// newNetwork makes only the proxies that are asked for, because they cost CPU time.
func newNetwork(nodes []*node, links, fronts bool) (*network, error) {
	w := &network{links: map[[2]int]*proxy.Proxy{}}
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
		for from := range nodes {
			if !links || from == to {
				continue
			}
			link, err := proxy.New(nil, w.listen[to])
			if err != nil {
				w.close()
				return nil, err
			}
			w.links[[2]int{from, to}] = link
		}
	}
	return w, nil
}

// flags tell a node where to listen, and where its peers are.
func (w *network) flags(id int) (flags []string) {
	for to, address := range w.listen {
		if link := w.links[[2]int{id, to}]; link != nil {
			address = link.Address()
		}
		flags = append(flags, "--address", fmt.Sprintf("%d=%s", to, address))
	}
	return flags
}

// set applies a fault to what one node sends to another, whichever of them has connected.
func (w *network) set(from, to int, f proxy.Fault) {
	if link := w.links[[2]int{from, to}]; link != nil {
		link.There.Set(f)
		w.links[[2]int{to, from}].Back.Set(f)
	}
}

func (w *network) close() {
	for _, p := range slices.AppendSeq(slices.Clone(w.fronts), maps.Values(w.links)) {
		p.Close()
	}
}
