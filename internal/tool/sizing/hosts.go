package sizing

import (
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/quorum"
)

// minNodeMemory is the default budget, and as much page cache.
const minNodeMemory = 2 * int64(memory.Default)

// Packing says how a cluster's nodes share hosts of one size.
type Packing struct {
	Cores        int `json:"cores"`              // of each host
	MostNodes    int `json:"max_nodes_per_host"` // that those cores can keep busy
	FewestHosts  int `json:"min_hosts"`          // over which a group can spread, with f members on each
	Hosts        int `json:"hosts"`
	NodesPerHost int `json:"nodes_per_host"` // on the fullest

	BudgetBytes int64 `json:"node_budget_bytes"`
	MemoryBytes int64 `json:"host_memory_bytes"`         // for the nodes of the fullest host, with their page cache
	DiskBytes   int64 `json:"host_disk_bytes,omitempty"` // likewise; only with a load
}

// Pack spreads the nodes evenly over the fewest hosts that will do. Each of some equally large zones gets hosts
// of its own; 0 is one zone. e is nil without a load. c.HostCores must be positive.
func (c Cluster) Pack(zones int, e *Estimate) Packing {
	node, budget := Host{MemoryBytes: minNodeMemory}, int64(memory.Default)
	if e != nil {
		node, budget = e.Node, e.BudgetBytes
	}
	zones = max(1, zones)
	p := Packing{Cores: c.HostCores, BudgetBytes: budget}
	p.MostNodes = int(max(1, int64(c.HostCores)/max(maxUsefulCores, node.Cores)))
	p.FewestHosts = divideUp(c.GroupSize, max(1, quorum.Size(c.GroupSize).F()))
	inZone := max(divideUp(divideUp(c.Nodes, zones), p.MostNodes), divideUp(p.FewestHosts, zones))
	p.Hosts = min(c.Nodes, zones*inZone)
	p.NodesPerHost = divideUp(c.Nodes, p.Hosts)
	p.MemoryBytes = whole(float64(p.NodesPerHost) * float64(node.MemoryBytes))
	p.DiskBytes = whole(float64(p.NodesPerHost) * float64(node.DiskBytes))
	return p
}
