package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	sampleLength = 5 * second
	meanSamples  = 24   // over which load is averaged
	firstSamples = 3    // that a new average needs before it is stated, unless there is little load
	quietSamples = 6    // below half of the average, after which a burst has ended
	busySamples  = 12   // above the floor, after which load alone starts the reports
	maxMetered   = 1024 // keyspaces

	countStep        = second / 10
	countedPerSecond = 500 // keyspaces, on average
)

// meter is the moving average of one replica's load, in the unit of directory.Usage.
type meter struct {
	on      bool
	served  wire.Digest // the ranges that the average is about
	split   uint64      // the last task that has split shards among them
	samples int64       // in the average, at most meanSamples
	total   int64
	loads   map[uint64]int64 // by position, at most maxMetered

	since       message.Ticks // plus 1: when the current sample began; 0: the replica is idle
	quiet, busy int           // samples in a row
}

// wake begins a sample unless one is being taken.
func (m *meter) wake(c *clock) {
	if m.on && m.since == 0 {
		m.since = c.now + 1
		c.reached(c.now + sampleLength)
	}
}

// step ends the sample if that is due. The average restarts with the replica and after each
// move or split. Keyspaces would otherwise arrive without load, and attract more.
func (m *meter) step(c *clock, r *Replica, s *group.State, measured bool) {
	split := m.split
	if _, ok := s.Orders.Task.Split(); ok && s.Orders.Task.Number == s.Status.Task {
		split = s.Status.Task
	}
	if !m.on || m.served != s.Summary.Served || m.split != split {
		r.Host.Plane().TakeTraffic()
		*m = meter{on: true, served: s.Summary.Served, split: split, samples: meanSamples}
		if measured {
			m.samples = 0
			m.wake(c)
		}
	}
	if m.since == 0 || !c.reached(m.since-1+sampleLength) {
		return
	}
	total, byPosition := r.Host.Plane().TakeTraffic()
	m.add(total, byPosition, c.now+1-m.since, s.Policy.Floor().Load)
	if m.since = 0; m.total > 0 {
		m.wake(c)
	} else {
		m.samples = meanSamples
	}
}

// add takes the operations of one sample into the average.
func (m *meter) add(total int64, byPosition map[uint64]int64, took message.Ticks, floor int64) {
	rate := func(operations int64) int64 {
		return min(operations*directory.OpsPerSecond*int64(second)/int64(took), directory.MaxFigure)
	}
	m.quiet, m.busy = streak(m.quiet, rate(total) < m.total/2), streak(m.busy, rate(total) >= floor)
	if m.samples = min(m.samples+1, meanSamples); m.quiet == quietSamples {
		m.samples = 1
	}
	average := func(old, operations int64) int64 { return (old*(m.samples-1) + rate(operations)) / m.samples }
	m.total = average(m.total, total)
	positions := slices.Concat(slices.Sorted(maps.Keys(m.loads)), slices.Sorted(maps.Keys(byPosition)))
	slices.Sort(positions)
	var loads []control.KeyspaceLoad
	for _, position := range slices.Compact(positions) {
		if load := average(m.loads[position], byPosition[position]); load > 0 {
			loads = append(loads, control.KeyspaceLoad{Position: position, Load: load})
		}
	}
	m.loads = map[uint64]int64{}
	for _, k := range control.Busiest(loads, maxMetered) {
		m.loads[k.Position] = k.Load
	}
}

func streak(length int, continues bool) int {
	if continues {
		return length + 1
	}
	return 0
}

// ready reports whether the average is good enough to state.
func (m *meter) ready(floor int64) bool {
	return m.samples >= firstSamples || m.samples > 0 && m.total < floor/4
}

func (m *meter) traffic() *control.Traffic {
	var loads []control.KeyspaceLoad
	for _, position := range slices.Sorted(maps.Keys(m.loads)) {
		loads = append(loads, control.KeyspaceLoad{Position: position, Load: m.loads[position]})
	}
	return &control.Traffic{Total: m.total, Busiest: control.Busiest(loads, control.MaxBusiest)}
}

// census is one replica's count of its group's bytes, outside the order. It only decides
// when the member asks for a report, and what it tells tools.
type census struct {
	bytes  int64  // by the last complete count
	report uint64 // the group's last when that count began
	large  bool   // that count has found a shard that should split for its size
	quotas directory.QuotaUse

	next    message.Ticks
	slot    uint64 // plus 1: at which the last count began
	running *count
}

type count struct {
	cursor           wire.Digest
	bytes, keyspaces int64
	report           uint64
	large            bool
	quotas           directory.QuotaUse
}

// step counts some keyspaces, if slots have been executed since the last count began.
func (x *census) step(c *clock, s *group.State, e *group.Env) {
	if x.running == nil && x.slot == e.Seq+1 || !c.reached(x.next) {
		return
	}
	if x.running == nil {
		x.slot, x.running = e.Seq+1, &count{report: s.Report.Number}
	}
	k := x.running
	done := s.ScanUse(e, &k.cursor, &k.quotas, func(_ uint64, bytes int64) {
		k.bytes, k.keyspaces = min(k.bytes+bytes, directory.MaxFigure), k.keyspaces+1
		if bytes > s.Policy.ShardLimit() {
			shard, ok := e.Sizes.Shard(k.cursor)
			k.large = k.large || ok && !shard.Held
		}
	})
	if x.next = c.now + countStep; done {
		x.bytes, x.report, x.large, x.quotas, x.running = k.bytes, k.report, k.large, k.quotas, nil
		x.next = c.now + second + message.Ticks(k.keyspaces)*second/countedPerSecond
	}
	c.reached(x.next) // later slots need not wake the control plane
}

// measure keeps a replica's own figures current.
func (n *Node) measure(r *Replica, s *group.State) {
	if s.Measures() {
		r.meter.step(&n.clock, r, s, n.dir.Balance != nil)
		r.census.step(&n.clock, s, r.Host.Plane().Env())
	}
}

func (n *Node) sizes() *control.Sizes {
	m := &control.Sizes{}
	for r := range n.Replicas {
		if r.meter.on && len(m.Groups) < directory.MaxSeats {
			m.Groups = append(m.Groups, control.GroupSize{Group: r.Group, Usage: directory.Usage{Bytes: r.census.bytes, Load: r.meter.total}})
		}
	}
	return m
}

// storedBytes returns the size of all replicas' data, as last counted, with what has arrived of the copies under way.
func (n *Node) storedBytes() (stored int64) {
	for r := range n.Replicas {
		stored += r.census.bytes
		if s := r.Host.Plane().State(); s != nil && s.Status.Phase == directory.Receiving {
			stored += int64(min(s.Progress().Bytes, directory.MaxFigure))
		}
	}
	for _, j := range n.joiners {
		stored += j.copied
	}
	return stored
}
