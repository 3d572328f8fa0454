package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const (
	saturatedShare = 0.75 // of the time, for which a saturated link waits for the network
	maxNamedPeers  = 8
)

// answeringNodes returns the nodes that have reported their vitals.
func answeringNodes(s *directory.Snapshot, vitals health.VitalsByNode) []*directory.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *directory.Node) bool { return vitals[n.ID] == nil })
}

// links names the saturated links. Nobody can verify a node's figures, so each finding is its claim.
func (e *examination) links() string {
	if len(e.Traffic) == 0 {
		return notChecked
	}
	var most float64
	cutOff := e.cutOff()
	explained := func(id int) bool { return e.absent[id] || slices.Contains(cutOff, id) } // queues fill towards a peer that takes nothing
	for _, id := range slices.Sorted(maps.Keys(e.Traffic)) {
		var out, in saturation
		for _, l := range e.Traffic[id].Links {
			if l.Peer != control.Clients && (explained(id) || explained(l.Peer) || l.Peer == control.OtherNodes && len(cutOff) > 0) {
				continue
			}
			out.add(l.Peer, l.Out, l.Dropped, e.limits)
			in.add(l.Peer, l.In, 0, e.limits)
		}
		if most = max(most, out.total, in.total); len(out.peers) > 0 {
			e.found(Problem, e.relieve(id, out), "node %d reports a saturated link to %s: it delivers %s, and frames wait up to %d ms%s",
				id, peerNames(out.peers), rate(out.rate), out.waitMillis, out.losses())
		}
		if len(in.peers) > 0 {
			e.found(Problem, e.relieve(id, in), "node %d reports a saturated link from %s: it delivers %s, and frames take up to %d ms to arrive",
				id, peerNames(in.peers), rate(in.rate), in.waitMillis)
		}
	}
	return fmt.Sprintf("%d of %d nodes report their traffic; the busiest has %s", len(e.Traffic), len(e.Status.Nodes), rate(most))
}

// cpu gives only notes: the cluster allows for the delay, which may be brief.
func (e *examination) cpu() string {
	if len(e.Traffic) == 0 {
		return notChecked
	}
	for _, id := range slices.Sorted(maps.Keys(e.Traffic)) {
		if delay := e.Traffic[id].CPUDelayMillis; delay > 0 {
			e.found(Note, onHost(id, "top")+"; stop other work there, or add CPUs",
				"node %d reports that waits for the CPU may delay a write by %d ms; its links may look slow for that reason%s", id, delay, e.largestSourceAt(id))
		}
	}
	return fmt.Sprintf("%d of %d nodes report waits for the CPU", len(e.findings), len(e.Traffic))
}

// saturation sums up the saturated links of one node in one direction.
type saturation struct {
	peers               []int
	rate                float64 // bytes per second
	total               float64 // likewise, with those of its other links
	waitMillis, dropped uint64
}

func (s *saturation) add(peer int, f health.FlowUse, dropped uint64, limits Limits) {
	if s.total += f.BytesPerSecond; dropped > 0 || f.Busy >= saturatedShare && f.WaitMillis > uint64(limits.LinkWait.Milliseconds()) {
		s.peers, s.rate = append(s.peers, peer), s.rate+f.BytesPerSecond
		s.waitMillis, s.dropped = max(s.waitMillis, f.WaitMillis), s.dropped+dropped
	}
}

func (s *saturation) losses() string {
	if s.dropped == 0 {
		return ""
	}
	return fmt.Sprintf("; its full queues have dropped %d frames", s.dropped)
}

// relieve returns the next step. It suggests no figure, because that would come from one node.
func (e *examination) relieve(id int, s saturation) string {
	copying := len(e.Status.Moves) > 0 || slices.ContainsFunc(e.Status.Groups, func(g health.Group) bool {
		return len(g.Changes) > 0 || slices.ContainsFunc(g.Replicas, func(r health.Replica) bool { return r.Verdict == health.Repairing })
	})
	if copying && slices.Max(s.peers) != control.Clients {
		return e.command("config set copy-rate SIZE") + "  # per second, below the link's rate, if the copy under way delays clients"
	}
	return onHost(id, "ss -tin") + " and at the other end; add bandwidth where it is short, send less, or for a backup set copy-rate"
}

func peerNames(peers []int) string {
	var names []string
	for _, peer := range peers[:min(len(peers), maxNamedPeers)] {
		switch peer {
		case control.Clients:
			names = append(names, "clients")
		case control.OtherNodes:
			names = append(names, "nodes of other groups")
		default:
			names = append(names, fmt.Sprint("node ", peer))
		}
	}
	if len(peers) > len(names) {
		names = append(names, fmt.Sprintf("%d more", len(peers)-len(names)))
	}
	return strings.Join(names, ", ")
}

func rate(bytesPerSecond float64) string {
	bytesPerSecond = min(bytesPerSecond, 1<<50)
	return fmt.Sprintf("%s/s (%.1f Mbit/s)", health.Bytes(int64(bytesPerSecond)), bytesPerSecond*8/1e6)
}
