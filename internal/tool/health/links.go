package health

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// linkInterval is the time over which the traffic is measured.
const linkInterval = time.Second

// Traffic is one node's own account of its recent traffic.
type Traffic struct {
	Links          []LinkUse `json:"links"`
	CPUDelayMillis uint64    `json:"cpu_delay_ms"` // see control.Links
}

// LinkUse is the traffic with one peer.
type LinkUse struct {
	Peer    int     `json:"peer"` // a node ID, control.Clients or control.OtherNodes
	Out     FlowUse `json:"out"`
	In      FlowUse `json:"in"`
	Dropped uint64  `json:"dropped_frames"`
}

// FlowUse is one direction of a LinkUse.
type FlowUse struct {
	BytesPerSecond float64 `json:"bytes_per_second"`
	Busy           float64 `json:"busy"` // the share of the time spent waiting for the network
	WaitMillis     uint64  `json:"wait_ms"`
}

// MeasureLinks asks the given nodes twice for their counters, and returns the difference by
// the ID of each node that answered.
func MeasureLinks(ctx context.Context, conn *admin.Conn, nodes []*directory.Node, timeout time.Duration) map[int]Traffic {
	ask := func(n *directory.Node) *control.Links {
		ctx, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		answer, _ := conn.Ask(ctx, route.Node{ID: n.ID, Node: n.Node}, 0, &control.GetLinks{})
		links, _ := answer.(*control.Links)
		return links
	}
	all, before := map[int]Traffic{}, Each(nodes, ask)
	if !slices.ContainsFunc(before, func(l *control.Links) bool { return l != nil }) {
		return all
	}
	async.Sleep(ctx, linkInterval)
	for i, after := range Each(nodes, ask) {
		if use := linkUse(before[i], after); use != nil {
			all[nodes[i].ID] = Traffic{use, after.CPUDelayMillis}
		}
	}
	return all
}

// linkUse compares two answers, which may be nil. It returns nil if the node has restarted.
func linkUse(before, after *control.Links) (all []LinkUse) {
	if before == nil || after == nil || after.UptimeMillis <= before.UptimeMillis {
		return nil
	}
	seconds, earlier := (float64(after.UptimeMillis)-float64(before.UptimeMillis))/1000, map[int]control.PeerTraffic{}
	seconds = max(seconds, 0.001) // huge numbers may round to the same
	for _, t := range before.Peers {
		earlier[t.Peer] = t
	}
	grown := func(from, to uint64) uint64 { return to - min(from, to) }
	flow := func(a, b control.Flow) FlowUse {
		return FlowUse{float64(grown(a.Bytes, b.Bytes)) / seconds, min(1, float64(grown(a.BusyMicros, b.BusyMicros))/1e6/seconds), b.WaitMicros / 1000}
	}
	for _, b := range after.Peers {
		if a, known := earlier[b.Peer]; known {
			all = append(all, LinkUse{b.Peer, flow(a.Out, b.Out), flow(a.In, b.In), grown(a.DroppedFrames, b.DroppedFrames)})
			delete(earlier, b.Peer) // a faulty node may repeat it
		}
	}
	return all
}
