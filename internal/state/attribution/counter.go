package attribution

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	// Period is the time that a report covers, in milliseconds.
	Period = 10_000

	maxRecent = 4096 // exact counters
	maxSums   = 4096 // that stay
)

// Counter counts the load of all replicas of a node. The zero value is ready for use.
type Counter struct {
	period int64                   // that is being counted, since 1970
	recent tallies[origin]         // at most maxRecent
	sums   tallies[control.Source] // at most maxSums between two calls
	report []control.SourceLoad    // of the period before; at most maxSums, by descending load
}

type origin struct {
	group    uint64
	client   auth.PublicKey
	keyspace string
}

// Add counts a use at a wall-clock time in milliseconds.
func (c *Counter) Add(wall int64, group uint64, u *Use) {
	c.advance(wall)
	calls, cost := int64(u.Calls), int64(max(u.Cost, u.Calls*OperationCost))
	if at, known := c.recent.index[origin{group, u.Client, string(u.Keyspace)}]; known { // this lookup does not copy the name
		c.recent.list[at].add(calls, cost)
		return
	}
	if len(c.recent.list) == maxRecent {
		c.summarize()
	}
	c.recent.of(origin{group, u.Client, string(u.Keyspace)}).add(calls, cost)
}

// advance ends the period if it is over. After an idle period or a jump of the clock, the report is empty.
func (c *Counter) advance(wall int64) {
	period := wall / Period
	if period == c.period {
		return
	}
	var report []control.SourceLoad
	if period == c.period+1 {
		c.summarize()
		report = c.loads()
	}
	*c = Counter{period: period, report: report}
}

// summarize takes steps 2 and 3.
func (c *Counter) summarize() {
	for _, t := range c.recent.list {
		o, dataset := t.key, t.key.keyspace
		add := func(kind control.SourceKind, keyspace string, client auth.PublicKey) {
			c.sums.of(control.Source{Kind: kind, Group: o.group, Keyspace: keyspace, Client: client}).add(t.calls, t.cost)
		}
		if home, inTable := shard.HomeOf(o.keyspace); inTable {
			dataset = home
			add(control.SourceTable, home, auth.PublicKey{})
		}
		add(control.SourceGroup, "", auth.PublicKey{})
		add(control.SourceKeyspace, o.keyspace, auth.PublicKey{})
		add(control.SourceClient, "", o.client)
		add(control.SourcePair, dataset, o.client)
	}
	c.recent.clear()
	c.sums.keepLargest(maxSums)
}

// loads returns the sums as rates, by descending load.
func (c *Counter) loads() []control.SourceLoad {
	const perSecond = directory.OpsPerSecond * 1000 / Period
	list := make([]control.SourceLoad, len(c.sums.list))
	for i, t := range c.sums.list {
		list[i] = control.SourceLoad{Source: t.key,
			Load: min(t.cost*perSecond/OperationCost, directory.MaxFigure), Calls: min(t.calls*perSecond, directory.MaxFigure)}
	}
	slices.SortFunc(list, func(a, b control.SourceLoad) int { return cmp.Compare(b.Load, a.Load) })
	return list
}

// Report returns the largest sources of the last complete period that the asker may see. An operator sees
// all of them, and a key that is neither an operator's nor a client's sees none.
func (c *Counter) Report(wall int64, operator bool, client *directory.Client) *control.Sources {
	c.advance(wall)
	answer := &control.Sources{}
	if !operator && client == nil {
		return answer
	}
	for _, s := range c.report {
		if len(answer.Loads) == control.MaxSources {
			break
		}
		if operator || sees(client, s.Source) {
			answer.Loads = append(answer.Loads, s)
		}
	}
	return answer
}

// sees reports whether a client may learn of a source. The whole load of another client
// would tell a confined one about keyspaces that it may not read.
func sees(client *directory.Client, s control.Source) bool {
	switch s.Kind {
	case control.SourceGroup:
		return true
	case control.SourceClient:
		return s.Client == client.Key || !client.Confined()
	default:
		return client.May([]byte(s.Keyspace), 0)
	}
}
