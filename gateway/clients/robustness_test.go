package clients

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	recording "go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	// stageRevisions is the length of each stage of a run. It is a count and not a time, so a busy
	// machine makes a run slower, but neither emptier nor harder to check.
	stageRevisions = 100
	maxCallsPerSec = 400
)

var robustnessTraffic = []struct {
	name string
	kind traffic.Traffic
}{
	{"put", traffic.EtcdPut},
	{"put-delete-lease", traffic.EtcdPutDeleteLease},
	{"delete", traffic.EtcdDelete},
	{"kubernetes", traffic.Kubernetes},
	{"kubernetes-create-delete", traffic.KubernetesCreateDelete},
}

// The suite's timeout of 200 ms would leave most outcomes unknown on a busy machine, and the
// search for a linearization grows exponentially with their number.
func init() { traffic.RequestTimeout = testenv.Patience() }

// TestRobustness sends each kind of traffic of etcd's robustness suite to two gateways, and has that
// suite's checkers judge the answers. ROBUSTNESS sets the number of rounds.
func TestRobustness(t *testing.T) {
	t.Run("liar", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "demo")
		startTagmaIn(t, dir, liar...)
		forEachTraffic(t, dir, func(t *testing.T, run *robustnessRun, gateways gatewayPair) {
			run.advance()
			testcluster.Until(t, "a gateway that has met a lie", func() bool { return gateways.logged("replica 2 contradicted") })
			run.advance()
		})
	})
	t.Run("killed primary", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "demo")
		startTagmaIn(t, dir)
		cli := commands(t, dir) // the nodes that it starts outlive the subtests
		forEachTraffic(t, dir, func(t *testing.T, run *robustnessRun, _ gatewayPair) {
			run.advance()
			node := launch.NodeDir(dir, awaitPrimary(t, cli))
			check(t, testcluster.KillNode(node))
			run.advance()
			cli.Start("start", node)
		})
	})
}

// forEachTraffic runs and judges each kind of traffic in a new keyspace. The traffic flows until during returns.
func forEachTraffic(t *testing.T, dir string, during func(*testing.T, *robustnessRun, gatewayPair)) {
	rounds := 1
	if testenv.CurrentTier() == testenv.Long {
		rounds = 5
	}
	for round := range amount("ROBUSTNESS", rounds) {
		for _, row := range robustnessTraffic {
			keyspace := fmt.Sprint(row.name, "-", round)
			t.Run(keyspace, func(t *testing.T) {
				gateways := startGatewayPair(t, dir, keyspace)
				run := startRobustnessRun(t, row.kind, gateways.addresses)
				run.compact()
				during(t, run, gateways)
				check(t, judgeRobustness(t, row.kind, run.finish()))
			})
			if t.Failed() {
				return // the cluster may lack a node now
			}
		}
	}
}

// awaitPrimary returns the primary once all nodes take part, so that the group survives without it.
func awaitPrimary(t *testing.T, cli testcluster.CLI) int {
	var status struct{ Groups []struct{ Primary int } }
	testcluster.Await(t, func() error {
		result := cli.Run("status", "-w", "json")
		return errors.Join(result.Err(), json.Unmarshal([]byte(result.Stdout), &status))
	})
	return status.Groups[0].Primary
}

// gatewayPair is two gateways of one keyspace.
type gatewayPair struct {
	addresses []string
	logs      []*testcluster.Stream
}

func startGatewayPair(t *testing.T, dir, keyspace string) (g gatewayPair) {
	for range 2 {
		address, _, log := hearGateway(t, dir, "--keyspace", keyspace, "--timeout", "5m")
		g.addresses, g.logs = append(g.addresses, address), append(g.logs, log)
	}
	return g
}

func (g gatewayPair) logged(text string) bool {
	return strings.Contains(g.logs[0].String()+g.logs[1].String(), text)
}

// robustnessRun is traffic that flows to the gateways of one keyspace, and is being recorded.
type robustnessRun struct {
	t         *testing.T
	kind      traffic.Traffic
	endpoints []string
	clients   *recording.ClientSet
	probe     pb.KVClient   // only reads, and is not recorded
	stop      chan struct{} // closed to end the traffic
	callers   sync.WaitGroup
	followed  []atomic.Int64 // by endpoint: the last revision that its watcher of all keys has received
}

// startRobustnessRun starts the suite's callers and its short watches, and a lasting watch at each endpoint.
func startRobustnessRun(t *testing.T, kind traffic.Traffic, endpoints []string) *robustnessRun {
	ids := identity.NewIDProvider()
	r := &robustnessRun{t: t, kind: kind, endpoints: endpoints, clients: recording.NewSet(ids, time.Now()),
		probe: pb.NewKVClient(dial(t, endpoints[0])), stop: make(chan struct{}), followed: make([]atomic.Int64, len(endpoints))}
	t.Cleanup(r.clients.Close)
	_, err := r.newClient(endpoints[0]).Get(t.Context(), "key") // the checkers require a read of the empty keyspace
	check(t, err)
	for i, endpoint := range endpoints {
		go followAllKeys(t.Context(), r.newClient(endpoint), &r.followed[i])
	}
	limiter, keys, objects := rate.NewLimiter(maxCallsPerSec, 1), traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	profile := traffic.KeyValueHigh
	check(t, traffic.SimulateKeyValueTraffic(t.Context(), &r.callers, &profile, endpoints, r.clients, kind, traffic.RunTrafficLoopParam{
		QPSLimiter: limiter, IDs: ids, LeaseIDStorage: identity.NewLeaseIDStorage(), KeyStore: keys, Storage: objects, Finish: r.stop,
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency)}))
	check(t, traffic.SimulateWatchTraffic(t.Context(), &r.callers, &traffic.WatchDefault, endpoints, r.clients, kind, traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: r.stop, Logger: zap.NewNop()}))
	return r
}

func (r *robustnessRun) newClient(endpoint string) *recording.RecordingClient {
	c, err := r.clients.NewClient([]string{endpoint})
	check(r.t, err)
	return c
}

// followAllKeys watches all keys until ctx ends or the client is closed, and requests progress
// notifications while no event comes. After a compaction it continues with what is left.
func followAllKeys(ctx context.Context, c *recording.RecordingClient, received *atomic.Int64) {
	for watch := c.Watch(ctx, "", 2, true, true, true); ; {
		select {
		case <-time.After(50 * time.Millisecond):
			_ = c.RequestProgress(ctx) // if the watch is broken, its channel says so
		case response, ok := <-watch:
			switch {
			case !ok:
				return
			case response.CompactRevision != 0:
				watch = c.Watch(ctx, "", max(response.CompactRevision, received.Load()+1), true, true, true)
			case len(response.Events) > 0:
				received.Store(response.Events[len(response.Events)-1].Kv.ModRevision)
			}
		}
	}
}

// compact adds the suite's periodic compactions to the traffic, and waits for the first.
func (r *robustnessRun) compact() {
	profile := traffic.CompactionDefault
	check(r.t, traffic.SimulateCompactionTraffic(r.t.Context(), &r.callers, &profile, r.endpoints, r.clients, r.kind,
		traffic.RunCompactLoopParam{Period: profile.Period, Finish: r.stop}))
	testcluster.Until(r.t, "the first compaction", func() bool {
		_, err := r.probe.Range(r.t.Context(), &pb.RangeRequest{Key: []byte("key"), Revision: 1})
		return errors.Is(err, rpctypes.ErrGRPCCompacted)
	})
}

// advance lets the traffic flow for one stage.
func (r *robustnessRun) advance() {
	now, err := r.probe.Range(r.t.Context(), &pb.RangeRequest{Key: []byte("key")})
	check(r.t, err)
	r.awaitEvents(now.Header.Revision + stageRevisions)
}

func (r *robustnessRun) awaitEvents(revision int64) {
	for i, endpoint := range r.endpoints {
		testcluster.Until(r.t, fmt.Sprintf("the event of revision %d at %s", revision, endpoint), func() bool { return r.followed[i].Load() >= revision })
	}
}

// finish ends the traffic and returns its record. Each gateway then gets a write, a read of the present
// and a read of the past, so that every checker has work whatever the traffic has drawn.
func (r *robustnessRun) finish() robustnessRecord {
	close(r.stop)
	r.callers.Wait()
	var last int64
	for _, endpoint := range r.endpoints {
		c := r.newClient(endpoint)
		put, err := c.Put(r.t.Context(), "last", endpoint)
		check(r.t, err)
		last = put.Header.Revision
		for _, revision := range []int64{0, last - 1} {
			_, err := c.Range(r.t.Context(), "/", "~", revision, 0, false)
			check(r.t, err)
		}
	}
	r.awaitEvents(last)
	return robustnessRecord{r.clients.Reports(), last}
}
