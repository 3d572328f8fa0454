package node

import (
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

// reportUsage costs one system call, and a sample of the links that trafficMeter rations.
func (n *Node) reportUsage() *control.Usage {
	now := time.Now()
	u := processUsage()
	u.UptimeMillis = uint64(now.Sub(n.began).Milliseconds())
	peers, _ := n.peers.traffic.read(now)
	for _, p := range peers {
		u.ReceivedBytes += p.In.Bytes
		u.SentBytes += p.Out.Bytes
	}
	return &u
}
