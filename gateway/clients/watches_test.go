package clients

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// BenchmarkWatches has watchers of one prefix each, some of the same, be told of puts that
// come at a fixed rate: how long after a put its events arrive, at a three-node etcd and at
// a Tagma cluster. The rates of the shared prefix rise to show what either can deliver.
//
//	go test -run '^$' -bench Watches -benchtime 1x ./gateway/clients
func BenchmarkWatches(b *testing.B) {
	dir := filepath.Join(b.TempDir(), "demo")
	startTagmaIn(b, dir)
	gateway, pid := startGateway(b, dir)
	sides := map[string]string{"etcd": threeEtcds(b), "tagma": gateway}
	for _, w := range []struct{ watchers, prefixes, rate int }{{1000, 1000, 2000}, {200, 1, 200}, {200, 1, 400}, {200, 1, 800}, {200, 1, 1600}} {
		for _, name := range []string{"etcd", "tagma"} {
			b.Run(fmt.Sprintf("%d-of-%d/%d/%s", w.watchers, w.prefixes, w.rate, name), func(b *testing.B) {
				syscall.Sync() // both sync all the time, and would wait for what was written before
				for b.Loop() {
					tell(b, sides[name], w.watchers, w.prefixes, w.rate, time.Duration(amount("SECONDS", 5))*time.Second)
				}
				if name == "tagma" {
					b.ReportMetric(float64(resident(b, pid)), "gateway-MiB")
				}
			})
		}
	}
}

// tell makes the watchers and puts for a while, and reports how late they were told.
func tell(b *testing.B, address string, watchers, prefixes, rate int, d time.Duration) {
	ctx, cancel := context.WithTimeout(b.Context(), d+time.Minute)
	defer cancel()
	c := open(b, address)
	own := fmt.Sprintf("%s/%d/", b.Name(), b.N)
	events, perWatcher := rate*int(d.Seconds()), rate*int(d.Seconds())/prefixes
	late := make([][]time.Duration, watchers)
	begin := time.Now()
	var reading, writing sync.WaitGroup
	for i := range late {
		// Streams of 100 watchers, as a client with one context has them.
		stream := metadata.AppendToOutgoingContext(ctx, "stream", strconv.Itoa(i/100))
		answers := c.Watch(stream, own+strconv.Itoa(i%prefixes)+"/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-answers
		reading.Go(func() {
			for len(late[i]) < perWatcher {
				r, ok := <-answers
				if !ok || r.Err() != nil {
					b.Errorf("watcher %d ended after %d of %d events: %v", i, len(late[i]), perWatcher, r.Err())
					return
				}
				for _, e := range r.Events {
					asked, _ := strconv.Atoi(string(e.Kv.Value))
					late[i] = append(late[i], time.Since(begin)-time.Duration(asked))
				}
			}
		})
	}
	var next, behind atomic.Int64
	first := time.Now()
	for range 256 {
		writing.Go(func() {
			for {
				n := int(next.Add(1)) - 1
				if n >= events {
					return
				}
				at := first.Add(time.Duration(n) * time.Second / time.Duration(rate))
				if wait := time.Until(at); wait > 0 {
					time.Sleep(wait)
				} else if wait < -100*time.Millisecond {
					behind.Add(1)
				}
				value := fmt.Sprintf("%0128d", time.Since(begin))
				if _, err := c.Put(ctx, own+strconv.Itoa(n%prefixes)+"/key", value); err != nil {
					b.Errorf("put: %v", err)
					return
				}
			}
		})
	}
	writing.Wait()
	reading.Wait()
	took := time.Since(first)
	all := slices.Concat(late...)
	slices.Sort(all)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(len(all))/took.Seconds(), "events/s")
	b.ReportMetric(all[len(all)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(all[len(all)*99/100].Seconds()*1000, "p99-ms")
	b.ReportMetric(float64(behind.Load())/float64(events), "late-puts")
}

// resident is the memory of a process in MiB, peak the most that it had.
func resident(t testing.TB, pid int) int { return status(t, pid, "VmRSS:") }
func peak(t testing.TB, pid int) int     { return status(t, pid, "VmHWM:") }

func status(t testing.TB, pid int, name string) int {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	check(t, err)
	_, line, _ := strings.Cut(string(text), name)
	n, err := strconv.Atoi(strings.Fields(line)[0])
	check(t, err)
	return n >> 10
}

// TestWatchersWhoDoNotRead has many streams that never read: the others are told of
// everything, and the gateway's memory stays bounded.
func TestWatchersWhoDoNotRead(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	startTagmaIn(t, dir)
	address, pid := startGateway(t, dir)
	c := open(t, address)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for range 100 {
		stream, err := pb.NewWatchClient(dial(t, address)).Watch(ctx)
		check(t, err)
		check(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	}
	const puts = 600
	answers := c.Watch(ctx, "k")
	var writing sync.WaitGroup
	writing.Go(func() {
		value := strings.Repeat("v", 100_000)
		for range puts {
			if _, err := c.Put(ctx, "k", value); err != nil {
				t.Errorf("put: %v", err)
				cancel()
			}
		}
	})
	for told := 0; told < puts; {
		r, ok := <-answers
		if !ok {
			t.Fatalf("told of %d events of %d", told, puts)
		}
		told += len(r.Events)
	}
	writing.Wait() // an event may come before the answer
	if size := resident(t, pid); size > 512 {
		t.Errorf("the gateway takes %d MiB", size)
	}
}

// TestMemoryOfAQuietGateway has one watcher, of a tenth of the 50 MB that another gateway writes.
func TestMemoryOfAQuietGateway(t *testing.T) {
	t.Setenv("GOGC", "")
	t.Setenv("GOMEMLIMIT", "")
	dir := filepath.Join(t.TempDir(), "demo")
	writer := open(t, startTagmaIn(t, dir))
	address, pid := startGateway(t, dir)
	answers := open(t, address).Watch(t.Context(), "watched", clientv3.WithCreatedNotify())
	<-answers
	value, most := strings.Repeat("v", 50_000), 0
	for range 100 {
		for _, key := range append(slices.Repeat([]string{"other"}, 9), "watched") {
			_, err := writer.Put(t.Context(), key, value)
			check(t, err)
		}
		if r := <-answers; len(r.Events) != 1 {
			t.Fatalf("the watcher gets %d events, %v", len(r.Events), r.Err())
		}
		most = max(most, status(t, pid, "RssAnon:"))
	}
	if t.Logf("anonymous memory: %d MiB", most); most >= 40 {
		t.Error("the gateway has reached 40 MiB")
	}
}
