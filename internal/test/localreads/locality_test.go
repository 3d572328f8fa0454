package localreads

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	maxAge = 5 * time.Second
	calls  = 60 // of one kind in one measurement

	// localRead is the virtual time of two round trips within a zone, to the gateway and to its replicas, with room for
	// their jitter. The wait for a commit adds 10 ms or more.
	localRead = 5 * time.Millisecond

	writersPerZone = 14
	writePeriod    = zones * writersPerZone * time.Second / 200
)

// startSites starts a gateway with stale reads in each zone.
func (w *world) startSites() (sites []*site) {
	for zone := range zones {
		sites = append(sites, w.gateway(zone, settings{staleReads: maxAge}))
	}
	sites[0].createTable()
	sites[0].put("a", "value")
	for _, s := range sites {
		s.warmUp("a")
	}
	return sites
}

// latencies are in ascending order.
type latencies []time.Duration

func (l latencies) percentile(p int) time.Duration {
	return l[(len(l)-1)*p/100].Round(100 * time.Microsecond)
}

// measure makes calls one after another, so that no two share a Read. check judges each value.
func (s *site) measure(r reader, id string, consistent bool, check func(string)) (took latencies) {
	for range calls {
		began := time.Now()
		check(r.read(s, id, consistent))
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took
}

// expectLocal requires that 95% of each kind of read send nothing out of their zone, and that most wait for no commit.
func (s *site) expectLocal(load, id string) {
	for _, r := range pointReaders {
		s.takeReads()
		began := time.Now()
		took := s.measure(r, id, false, func(value string) { s.equal(r.name, value, "value") })
		renewals := 1 + int(time.Since(began)/(maxAge/2))
		s.pass(roundTrips[1][2])
		all, far := s.takeReads()
		s.Logf("%s, zone %d, %s: median %v, p95 %v; %d of %d Reads left the zone", load, s.zone, r.name, took.percentile(50), took.percentile(95), far, all)
		if all < calls || far-renewals > calls*5/100 {
			s.Errorf("%s, %d calls of %s in zone %d took %d Reads, and %d left the zone", load, calls, r.name, s.zone, all, far)
		}
		if median := took.percentile(50); median > localRead {
			s.Errorf("%s, %s takes %v in zone %d, want at most %v", load, r.name, median, s.zone, localRead)
		}
	}
}

func eachSite(sites []*site, do func(*site)) {
	var all sync.WaitGroup
	for _, s := range sites {
		all.Go(func() { do(s) })
	}
	all.Wait()
}

// write makes 200 writes a second through the gateways that read, until stop is called. Half of them
// go to the table and half to the keyspace, and some rewrite the item and the key "a".
func (w *world) write(sites []*site) (stop func() (perSecond float64)) {
	ctx, cancel := context.WithCancel(w.Context())
	began, counts := time.Now(), make([]int, zones*writersPerZone)
	var writers sync.WaitGroup
	for i := range counts {
		s, id := sites[i%zones], fmt.Sprint("key-", i)
		if i < 2 {
			id = "a"
		}
		writers.Go(func() {
			for next := began.Add(writePeriod * time.Duration(i) / time.Duration(len(counts))); async.Sleep(ctx, time.Until(next)); next = next.Add(writePeriod) {
				if i%2 == 0 {
					s.putItem(id, "value")
				} else {
					s.putKey(id, "value")
				}
				counts[i]++
			}
		})
	}
	return func() (perSecond float64) {
		cancel()
		seconds := time.Since(began).Seconds()
		writers.Wait()
		for _, count := range counts {
			perSecond += float64(count) / seconds
		}
		return perSecond
	}
}

func TestStaleReadsStayInTheirZone(t *testing.T) {
	testenv.Slow(t)
	run(t, func(w *world) {
		sites := w.startSites()
		eachSite(sites, func(s *site) { s.expectLocal("idle", "a") })

		stop := w.write(sites)
		w.pass(time.Second) // the first writes set fences
		eachSite(sites, func(s *site) { s.expectLocal("beside writes", "a") })
		if perSecond := stop(); perSecond < 195 {
			w.Errorf("there were only %.0f writes a second", perSecond)
		}
	})
}

func TestStaleReadsPassOverAFaultyReplica(t *testing.T) {
	testenv.Slow(t)
	faults := map[string]func(w *world, node int){
		"stopped": func(w *world, node int) { w.hosts[node].PowerOff() },
		"lying":   (*world).setLiar,
	}
	for name, fault := range faults {
		for _, node := range []int{1, 5} {
			t.Run(fmt.Sprint(name, " in zone ", zoneOf(node)), func(t *testing.T) {
				run(t, func(w *world) {
					s := w.startSites()[zoneOf(node)]
					right := func(value string) { s.equal("a read", value, "value") }
					quorum := s.measure(pointReaders[0], "a", true, right).percentile(50)
					fault(w, node)
					for _, r := range pointReaders {
						took := s.measure(r, "a", false, right)
						w.Logf("%s: median %v, p95 %v, longest %v; a quorum read takes %v", r.name, took.percentile(50), took.percentile(95), took.percentile(100), quorum)
						if took.percentile(95) > quorum*5/4 {
							w.Errorf("%s takes %v, and a quorum read %v", r.name, took.percentile(95), quorum)
						}
					}
				})
			})
		}
	}
}

// The first read of a write needs no flag.
func TestPutItemSendsNoReadOutOfItsZone(t *testing.T) {
	testenv.Slow(t)
	run(t, func(w *world) {
		var sites []*site
		for zone := range zones {
			sites = append(sites, w.gateway(zone, settings{}))
		}
		sites[0].createTable()
		for _, s := range sites {
			id := fmt.Sprint("item-", s.zone)
			putItem := reader{read: func(s *site, id string, _ bool) string { s.putItem(id, "value"); return "" }}
			putKey := reader{read: func(s *site, id string, _ bool) string { s.putKey(id, "value"); return "" }}
			s.putItem(id, "first")
			plain := s.measure(putKey, id, false, func(string) {})
			s.takeReads()
			took := s.measure(putItem, id, false, func(string) {})
			all, far := s.takeReads()
			w.Logf("zone %d: PutItem takes %v, and a plain put %v; %d of %d Reads left the zone", s.zone, took.percentile(50), plain.percentile(50), far, all)
			if all < calls || far > calls*5/100 {
				w.Errorf("%d calls in zone %d took %d Reads, and %d left the zone", calls, s.zone, all, far)
			}
		}
	})
}
