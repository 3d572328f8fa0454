package clients

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/testport"
)

// BenchmarkBeside runs one client program against a cluster of three etcd servers and
// against a Tagma cluster through its gateway: 16-byte keys, 128-byte values. etcd's clients
// talk to its leader, which is quickest. They take TURNS of a second each, since a shared
// computer is quicker at one time than at another: times-etcd is the median, over the turns, of
// how many operations the cluster did for each of etcd's, and p50-times-etcd the same of the
// median latency. cpu-ms is the CPU time that all servers take for an operation, ordered-% the
// share of operations that were reads on which no quorum agreed, so that they were ordered.
//
//	go test -run '^$' -bench Beside -benchtime 1x ./gateway/clients
func BenchmarkBeside(b *testing.B) {
	turns := amount("TURNS", 5)
	dir := filepath.Join(b.TempDir(), "demo")
	startTagmaIn(b, dir)
	gateway, pid := startGateway(b, dir)
	servers := []int{pid}
	for id := range 4 {
		servers = append(servers, nodePID(b, dir, id))
	}
	etcd, tagma := threeEtcds(b), member{address: gateway, cluster: servers}
	for range 16 {
		etcd.clients, tagma.clients = append(etcd.clients, open(b, etcd.address)), append(tagma.clients, open(b, gateway))
	}
	for _, work := range []string{"put", "get", "mixed"} {
		for _, callers := range []int{1, 16, 64, 256} {
			b.Run(fmt.Sprintf("%s/%d", work, callers), func(b *testing.B) {
				for b.Loop() {
					var theirs, ours turn
					var rates, medians []float64
					ordered := reads(b, gateway, "ordered")
					for range turns {
						one, other := load(b, etcd, work, callers), load(b, tagma, work, callers)
						rates = append(rates, float64(len(other.took))/float64(len(one.took)))
						medians = append(medians, other.part(50)/one.part(50))
						theirs.add(one)
						ours.add(other)
					}
					slices.Sort(rates)
					slices.Sort(medians)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(rates[turns/2], "times-etcd")
					b.ReportMetric(medians[turns/2], "p50-times-etcd")
					theirs.report(b, "etcd", turns)
					ours.report(b, "tagma", turns)
					if work != "put" {
						b.ReportMetric(100*(reads(b, gateway, "ordered")-ordered)/float64(len(ours.took)), "ordered-%")
					}
				}
			})
		}
	}
}

// turn is what callers reached in a second, or in several.
type turn struct {
	took []time.Duration // by each operation
	cpu  float64         // seconds of all servers
}

func (t *turn) add(o turn) { t.took, t.cpu = append(t.took, o.took...), t.cpu+o.cpu }

// part is the latency in milliseconds below which so many of a hundred stay.
func (t *turn) part(percent int) float64 {
	slices.Sort(t.took)
	return t.took[len(t.took)*percent/100].Seconds() * 1000
}

func (t *turn) report(b *testing.B, name string, seconds int) {
	b.ReportMetric(float64(len(t.took))/float64(seconds), name+"-ops/s")
	b.ReportMetric(t.part(50), name+"-p50-ms")
	b.ReportMetric(t.part(99), name+"-p99-ms")
	b.ReportMetric(1000*t.cpu/float64(len(t.took)), name+"-cpu-ms")
}

// reads is how many reads of a gateway went one way so far.
func reads(b *testing.B, gateway, how string) (count float64) {
	r, err := http.Get("http://" + gateway + "/metrics")
	check(b, err)
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	check(b, err)
	_, value, _ := strings.Cut(string(text), fmt.Sprintf("tagma_gateway_reads_total{how=%q} ", how))
	_, err = fmt.Sscan(value, &count)
	check(b, err)
	return count
}

// spent is the CPU time of some processes in seconds.
func spent(b *testing.B, pids []int) (seconds float64) {
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		check(b, err)
		_, rest, _ := strings.Cut(string(text), ") ")
		for _, ticks := range strings.Fields(rest)[11:13] { // in user mode, and in the kernel
			n, err := strconv.Atoi(ticks)
			check(b, err)
			seconds += float64(n) / 100
		}
	}
	return seconds
}

// load has callers work for a second.
func load(b *testing.B, m member, work string, callers int) turn {
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	key := func(i int) string { return fmt.Sprintf("key-%012d", i) }
	const keys = 10_000
	value := strings.Repeat("v", 128)
	took := make([][]time.Duration, callers)
	var failed atomic.Int64
	var running sync.WaitGroup
	begin, before := time.Now(), spent(b, m.cluster)
	for i := range callers {
		running.Go(func() {
			c, rng := m.clients[i%len(m.clients)], rand.New(rand.NewPCG(uint64(i), 1))
			for time.Since(begin) < time.Second {
				at := time.Now()
				var err error
				if work == "put" || work == "mixed" && rng.IntN(2) == 0 {
					_, err = c.Put(ctx, key(rng.IntN(keys)), value)
				} else {
					_, err = c.Get(ctx, key(rng.IntN(keys)))
				}
				if err != nil {
					failed.Add(1)
				}
				took[i] = append(took[i], time.Since(at))
			}
		})
	}
	running.Wait()
	all := slices.Concat(took...)
	if failed.Load() > 0 {
		b.Errorf("%d of %d failed", failed.Load(), len(all))
	}
	return turn{all, spent(b, m.cluster) - before}
}

// threeEtcds runs a cluster of etcd servers and returns its leader.
func threeEtcds(b *testing.B) member {
	server := filepath.Join(filepath.Dir(binary), "etcd")
	if out, err := exec.Command("go", "build", "-o", server, "go.etcd.io/etcd/server/v3").CombinedOutput(); err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	var ports []int
	for range 6 {
		ports = append(ports, testport.Range(b, 1))
	}
	var peers, clients []string
	var members []member
	var servers []int
	for i := range 3 {
		peers = append(peers, fmt.Sprintf("m%d=http://127.0.0.1:%d", i, ports[3+i]))
		clients = append(clients, fmt.Sprintf("127.0.0.1:%d", ports[i]))
	}
	for i := range 3 {
		here, peer := "http://"+clients[i], strings.SplitN(peers[i], "=", 2)[1]
		dir := b.TempDir()
		cmd := exec.Command(server, "--name", fmt.Sprintf("m%d", i), "--data-dir", dir, "--log-level", "error",
			"--listen-client-urls", here, "--advertise-client-urls", here, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(peers, ","))
		if err := cmd.Start(); err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() {
			cmd.Process.Signal(syscall.SIGTERM)
			cmd.Wait()
		})
		members = append(members, member{address: clients[i], pid: cmd.Process.Pid, dir: dir})
		servers = append(servers, cmd.Process.Pid)
	}
	c := open(b, clients...)
	ctx, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	for {
		for _, m := range members {
			if s, err := c.Status(ctx, m.address); err == nil && s.Leader == s.Header.MemberId {
				m.cluster = servers
				return m
			}
		}
		if ctx.Err() != nil {
			b.Fatal("etcd has no leader")
		}
	}
}
