package attribution

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	begin = 1000 * Period
	home  = "shop/tables/orders/"
)

func clientKey(number int) (key auth.PublicKey) {
	binary.BigEndian.PutUint32(key[:], uint32(number))
	return key
}

func shardName(number int) string { return fmt.Sprintf("%saaaaaaaaaaaa-%d", home, number) }

func (c *Counter) use(wall int64, client int, keyspace string, calls, cost int) {
	c.Add(wall, 1, &Use{Client: clientKey(client), Keyspace: []byte(keyspace), Calls: calls, Cost: cost})
}

// rates returns the load and the calls of each source, in operations a second.
func rates(answer *control.Sources) map[control.Source][2]int64 {
	all := map[control.Source][2]int64{}
	for _, s := range answer.Loads {
		all[s.Source] = [2]int64{s.Load / directory.OpsPerSecond, s.Calls / directory.OpsPerSecond}
	}
	return all
}

func source(kind control.SourceKind, keyspace string, client int) control.Source {
	return control.Source{Kind: kind, Group: 1, Keyspace: keyspace, Client: clientKey(client)}
}

func TestWorkCountsAsWellAsCalls(t *testing.T) {
	var c Counter
	for second := range int64(10) {
		c.use(begin+1000*second, 1, "plain", 300, 300)
		c.use(begin+1000*second, 2, shardName(int(second%2)), 1, 20_000)
	}
	got := rates(c.Report(begin+Period, true, nil))
	want := map[control.Source][2]int64{
		source(control.SourceGroup, "", 0):              {378, 301},
		source(control.SourceKeyspace, "plain", 0):      {300, 300},
		source(control.SourceClient, "", 1):             {300, 300},
		source(control.SourcePair, "plain", 1):          {300, 300},
		source(control.SourceTable, home, 0):            {78, 1},
		source(control.SourceClient, "", 2):             {78, 1},
		source(control.SourcePair, home, 2):             {78, 1},
		source(control.SourceKeyspace, shardName(0), 0): {39, 0},
		source(control.SourceKeyspace, shardName(1), 0): {39, 0},
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the report is\n%v, want\n%v", got, want)
	}
}

func TestReportCoversOnlyTheLastCompletePeriod(t *testing.T) {
	for asked, want := range map[int64]int{begin + Period - 1: 0, begin + Period: 4, begin + 2*Period - 1: 4, begin + 2*Period: 0, begin - 1: 0} {
		for _, alsoEarlier := range []bool{false, true} {
			var c Counter
			c.use(begin, 1, "plain", 10, 0)
			if alsoEarlier {
				c.Report(asked-1, true, nil)
			}
			if got := len(c.Report(asked, true, nil).Loads); got != want {
				t.Errorf("%d ms after the period began, the report has %d sources, want %d", asked-begin, got, want)
			}
		}
	}
}

func TestAKeySeesOnlyWhatItMayRead(t *testing.T) {
	var c Counter
	c.use(begin, 1, shardName(0), 10, 0)
	c.use(begin, 2, shardName(0), 10, 0)
	c.use(begin, 2, "secret", 10, 0)
	c.use(begin, 3, "secret/tables/t/", 10, 0)
	all := rates(c.Report(begin+Period, true, nil))
	if unconfined := rates(c.Report(begin+Period, false, &directory.Client{Key: clientKey(9)})); len(unconfined) != len(all) {
		t.Errorf("a client of all keyspaces sees %d of %d sources", len(unconfined), len(all))
	}
	if stranger := c.Report(begin+Period, false, nil); len(stranger.Loads) != 0 {
		t.Errorf("a stranger sees %v", stranger.Loads)
	}
	want := map[control.Source][2]int64{
		source(control.SourceGroup, "", 0):              {4, 4},
		source(control.SourceTable, home, 0):            {2, 2},
		source(control.SourceKeyspace, shardName(0), 0): {2, 2},
		source(control.SourcePair, home, 1):             {1, 1},
		source(control.SourcePair, home, 2):             {1, 1},
		source(control.SourceClient, "", 1):             {1, 1},
	}
	got := rates(c.Report(begin+Period, false, &directory.Client{Key: clientKey(1), Keyspaces: []string{"shop/*"}}))
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("a confined client sees\n%v, want\n%v", got, want)
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The busy sources begin only after others have filled every counter.
func TestManySourcesTakeBoundedMemoryAndHideNoBusyOne(t *testing.T) {
	const keyspaces, clients, sprayer, writer, maxBytes = 100_000, 4096, 5001, 5002, 16 << 20
	longName := func(number int) string { return fmt.Sprintf("%s/tables/%d/", strings.Repeat("k", 230), number) }
	before := heapBytes()
	var c Counter
	for wall := int64(begin); wall < begin+2*Period; wall += Period {
		for i := range maxSums {
			c.use(wall, i%clients, longName(i), 50, 0)
		}
		for i := range keyspaces {
			c.use(wall, i%clients, longName(i), 1, 0)
			if i%10 == 0 {
				c.use(wall, sprayer, longName(keyspaces+i), 1, 0)
			}
			if i%100 == 0 {
				c.use(wall, writer, shardName(i), 1, 0)
			}
		}
	}
	if used := heapBytes() - before; used > maxBytes || len(c.sums.list) > maxSums || len(c.recent.list) > maxRecent {
		t.Errorf("%d sums and %d counters take %d bytes", len(c.sums.list), len(c.recent.list), used)
	}
	answer := c.Report(begin+2*Period, true, nil)
	got := rates(answer)
	slack := 5 * got[source(control.SourceGroup, "", 0)][0] / maxSums
	for s, want := range map[control.Source]int64{
		source(control.SourceClient, "", sprayer): 1000,
		source(control.SourceTable, home, 0):      100,
		source(control.SourcePair, home, writer):  100,
	} {
		if load := got[s][0]; load > want || load < want-slack {
			t.Errorf("%v has the load %d, want %d less at most %d", s, load, want, slack)
		}
	}
	if len(answer.Loads) > control.MaxSources || !slices.IsSortedFunc(answer.Loads, func(a, b control.SourceLoad) int { return int(b.Load - a.Load) }) {
		t.Errorf("the answer has %d sources, or is not sorted", len(answer.Loads))
	}
}

// Each of the first sources is larger than what the late one adds between two summaries.
func TestOldSumsDoNotKeepANewOneOut(t *testing.T) {
	var all tallies[int]
	const limit, late = 8, -1
	for key := range limit {
		all.of(key).add(1, 100)
	}
	for range 100 {
		all.of(late).add(1, 10)
		all.keepLargest(limit)
	}
	if cost := all.of(late).cost; cost < 1000-(1000+100*limit)/limit {
		t.Errorf("of a cost of 1000, %d is counted", cost)
	}
}

// BenchmarkAdd is what counting adds to each request or read at one replica, with the summaries.
func BenchmarkAdd(b *testing.B) {
	for _, sources := range []int{1, 1000, 100_000} {
		b.Run(fmt.Sprint(sources, " sources"), func(b *testing.B) {
			uses := make([]Use, sources)
			for i := range uses {
				uses[i] = Use{Client: clientKey(i % 4096), Keyspace: []byte(shardName(i)), Calls: 1}
			}
			var c Counter
			for i := 0; b.Loop(); i++ {
				c.Add(begin+int64(i/20), 1, &uses[i%sources])
			}
		})
	}
}
