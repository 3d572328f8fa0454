package multihost

import (
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Both pauses grow with the number of groups, which bounds the work of group 0.
const (
	minReportPause   = 30 * second
	reportsPerSecond = 20
	maxBatchPause    = 10_000 // ms
	batchPerGroup    = 10     // ms
)

// courier takes a group's last report to group 0.
type courier struct {
	number   uint64
	since    message.Ticks // when this member saw it
	recorded voters
	repeat   backoff
}

// trafficStatement returns this member's load if its group needs a new report.
func (n *Node) trafficStatement(r *Replica, s *group.State, e *group.Env) []control.Statement {
	balances := s.Policy.Settings.Rebalance != 0 || n.sizesCopies(r, s)
	if !r.meter.on || !balances && len(s.Policy.Quotas) == 0 || !r.meter.ready(s.Policy.Floor().Load) {
		return nil
	}
	stated, called := s.Surveying(e, n.key)
	if !called && (!balances || !n.wantsReport(r, s)) && !n.wantsQuotaReport(r, s) {
		return nil
	}
	if stated {
		n.clock.reached(n.clock.now + sampleLength) // statements on load expire
		return nil
	}
	return []control.Statement{control.NewStatement(control.TopicTraffic, 0, s.Report.Number+1, codec.Encode(r.meter.traffic()))}
}

// sizesCopies reports whether the planner needs the group's size even without rebalancing, to tell whether copies fit.
func (n *Node) sizesCopies(r *Replica, s *group.State) bool {
	return n.dir.Balance != nil || r.census.bytes >= s.Policy.Floor().Bytes
}

// outgrewReport reports whether a copy that fits by the group's last report could fill a disk, so the next must not wait long.
func (n *Node) outgrewReport(r *Replica, s *group.State) bool {
	reported := s.Report.Total.Bytes
	return r.census.bytes-reported > max(reported, s.Policy.Floor().Bytes)/8
}

// wantsReport reports whether the group's last report is missing or outdated. Until one
// group has outgrown the floor or has a shard to split, none reports.
func (n *Node) wantsReport(r *Replica, s *group.State) bool {
	last, floor := &s.Report, s.Policy.Floor()
	differs := func(now, reported, floor int64) bool {
		return max(now-reported, reported-now) > (reported+floor)*s.Policy.Settings.Tolerance/400
	}
	large := func(x directory.Shard) bool { return x.SplitBytes() > s.Policy.ShardLimit() }
	switch _, _, splitting := s.Split(); {
	case splitting: // it would count the shard twice
		return false
	case last.Number == 0:
		return n.dir.Balance != nil && len(s.Served()) > 0 || r.census.large || r.census.bytes >= floor.Bytes || r.meter.busy >= busySamples
	case last.Basis != s.Basis():
		return true
	case r.census.report == last.Number && (r.census.large && !slices.ContainsFunc(last.Shards, large) || n.outgrewReport(r, s)):
		return n.clock.reached(r.courier.since + max(sampleLength, message.Ticks(len(n.dir.Groups))*second/reportsPerSecond))
	case r.census.report == last.Number && differs(r.census.bytes, last.Total.Bytes, floor.Bytes), differs(r.meter.total, last.Total.Load, floor.Load),
		differs(last.Total.Bytes+last.Drift, last.Total.Bytes, floor.Bytes): // the planner waits for the drift to end
		return n.clock.reached(r.courier.since + max(minReportPause, message.Ticks(len(n.dir.Groups))*second/reportsPerSecond))
	}
	return false
}

// deliverReport repeats the group's last report until f+1 members of group 0 have recorded it.
func (n *Node) deliverReport(r *Replica, s *group.State) {
	x, keepers := &r.courier, n.dir.Epoch
	if x.number != s.Report.Number {
		*x = courier{number: s.Report.Number, since: n.clock.now}
	}
	if x.number != 0 && len(x.recorded) < keepers.Config.Size().Weak() && n.dir.Group(r.Group) != nil && x.repeat.due(&n.clock, 2*second) {
		n.out.multicast(keepers.Members, r.Group, &control.Report{LoadReport: s.Report})
	}
}

func (x *courier) onRecorded(keepers *message.Config, from auth.PublicKey, m *control.Recorded) {
	if m.Number >= x.number {
		x.recorded.add(keepers, from)
	}
}

// registrar is what a member of group 0 knows of all groups' reports.
type registrar struct {
	*env

	claimed map[uint64]map[auth.PublicKey]control.Statement // by group and member, until recorded
	batch   map[uint64]control.Statement                    // what f+1 members had claimed when the batch began
	batchAt int64                                           // wall time of the next batch

	loads      directory.Loads
	recordings uint64 // of loads
}

// onReport notes a member's claim, or tells it that the report is recorded.
// keeper is this node's replica of group 0, or nil.
func (x *registrar) onReport(from auth.PublicKey, id uint64, m *control.Report, keeper *Replica) {
	g := x.dir.Group(id)
	if keeper == nil || keeper.Host.Plane().State() == nil || g == nil || g.Seats.Of(from) < 0 {
		return
	}
	if number := group.Recorded(keeper.Host.Plane().Env(), id); number >= m.Number {
		x.out.send(g.Seats.Members.Nodes[g.Seats.Of(from)], control.Packet{Group: id, Body: &control.Recorded{Number: number}})
		return
	}
	if x.claimed == nil {
		x.claimed, x.batch = map[uint64]map[auth.PublicKey]control.Statement{}, map[uint64]control.Statement{}
	}
	if x.claimed[id] == nil {
		x.claimed[id] = map[auth.PublicKey]control.Statement{}
	}
	maps.DeleteFunc(x.claimed[id], func(key auth.PublicKey, _ control.Statement) bool { return g.Seats.Of(key) < 0 })
	value := codec.Encode(&m.LoadReport)
	if x.claimed[id][from].Digest != sha256.Sum256(value) {
		x.claimed[id][from] = control.NewStatement(control.TopicReport, id, m.Number, value)
		x.clock.soon()
	}
}

// confirmed returns the newest report that f+1 members of a group claim, or zero.
func (x *registrar) confirmed(g *directory.Group) (best control.Statement) {
	for _, member := range g.Seats.Members.Nodes {
		st, equal := x.claimed[g.ID][member.Key], 0
		for _, other := range g.Seats.Members.Nodes {
			if x.claimed[g.ID][other.Key].Digest == st.Digest {
				equal++
			}
		}
		if st.Number > best.Number && equal >= g.Seats.Size().Weak() {
			best = st
		}
	}
	return best
}

// reports returns the reports that group 0 has yet to record. Members take them up in
// batches, at the same times of their clocks, so that they plan on equal reports in between.
func (x *registrar) reports(e *group.Env) (all []control.Statement) {
	wall := x.clock.wall
	pause := min(int64(len(x.dir.Groups))*batchPerGroup, maxBatchPause)
	begins := wall >= x.batchAt || wall < x.batchAt-pause
	if begins {
		x.batchAt = (wall/pause + 1) * pause
	}
	for _, id := range slices.Sorted(maps.Keys(x.claimed)) {
		g, recorded := x.dir.Group(id), group.Recorded(e, id)
		maps.DeleteFunc(x.claimed[id], func(_ auth.PublicKey, st control.Statement) bool { return st.Number <= recorded })
		if g == nil || len(x.claimed[id]) == 0 {
			delete(x.claimed, id)
			delete(x.batch, id)
			continue
		}
		if st := x.confirmed(g); st.Number > x.batch[id].Number && begins {
			x.batch[id] = st
		} else if st.Number > x.batch[id].Number {
			x.clock.reached(x.clock.now + message.Ticks((x.batchAt-wall)/tickMillis+1))
		}
		if st := x.batch[id]; st.Number > recorded {
			all = append(all, st)
		}
	}
	return all
}

// withLoads returns the directory with the reports that group 0 has recorded, if there are any.
func (x *registrar) withLoads(dir *directory.Snapshot, s *group.State, e *group.Env) *directory.Snapshot {
	if s.Recordings() == 0 {
		return dir
	}
	if x.recordings != s.Recordings() {
		x.recordings, x.loads = s.Recordings(), group.ReadLoads(e, x.loads)
	}
	return dir.WithLoads(x.loads)
}
