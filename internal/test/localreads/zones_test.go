package localreads

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/sim"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

const (
	zones       = 3
	maxGateways = 16
)

// roundTrips are those between the zones.
var roundTrips = [zones][zones]time.Duration{
	{0, 20 * time.Millisecond, 60 * time.Millisecond},
	{20 * time.Millisecond, 0, 70 * time.Millisecond},
	{60 * time.Millisecond, 70 * time.Millisecond, 0},
}

func zoneOf(node int) int { return node / 2 }

// world is one group with two nodes in each zone.
type world struct {
	*testing.T
	network  *bubble.Network
	cluster  *testcluster.Cluster
	hosts    []*bubble.Host // by node ID
	gateways int

	mu      sync.Mutex
	liar    int                           // the ID of the node that lies to clients, or -1
	answers map[auth.PublicKey][]answered // by client, since they were last taken
}

// answered is a Read that has reached a node.
type answered struct {
	node  int
	nonce uint64
}

func run(t *testing.T, test func(*world)) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis := testcluster.Genesis(2 * zones)
		genesis.Demo, genesis.Clients = true, make([]string, 1+maxGateways)
		for id := range genesis.Nodes {
			genesis.Nodes[id].Zone = fmt.Sprint("zone-", zoneOf(id))
		}
		w := &world{T: t, network: network, liar: -1, answers: map[auth.PublicKey][]answered{}}
		w.cluster, w.hosts = bubble.Create(t, network, genesis)
		for id, h := range w.hosts {
			w.place(h, zoneOf(id), w.hosts[:id])
		}
		for id := range w.hosts {
			w.cluster.Start(id, node.Options{Behave: func(cfg *message.Config, self int, signer auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
				lying, err := sim.Behaviour("lie", cfg, self, signer, next, after)
				return outbox{next, lying, w, cfg, id}, err
			}})
		}
		w.awaitNodes()
		test(w)
	})
}

// awaitNodes waits until all nodes answer. Clients avoid one that has not for some seconds.
func (w *world) awaitNodes() {
	c := testcluster.Connect(w, w.cluster.Options)
	defer c.Close()
	testcluster.Until(w, "all nodes answer", func() bool {
		answers := c.Survey(w.Context(), kv.Access{Do: kv.AccessStatus}.Encode())[0]
		return !slices.ContainsFunc(answers, func(a client.Answer) bool { return a.Reply == nil })
	})
}

// place delays the paths from a host in a zone to the first nodes.
func (w *world) place(h *bubble.Host, zone int, nodes []*bubble.Host) {
	for id, other := range nodes {
		w.network.Impair(h, other, bubble.Path{Delay: roundTrips[zone][zoneOf(id)] / 2})
	}
}

// isolate cuts the nodes of the last zone off from the others, but not from any gateway.
func (w *world) isolate() (repair func()) {
	var repairs []func()
	for _, near := range w.hosts[4:] {
		for _, far := range w.hosts[:4] {
			repairs = append(repairs, w.network.Impair(near, far, bubble.Path{Cut: true}))
		}
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// pass lets virtual time go by.
func (w *world) pass(d time.Duration) { async.Sleep(w.Context(), d) }

func (w *world) setLiar(node int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.liar = node
}

// outbox records the Reads that a node answers.
type outbox struct {
	host.Outbox
	lying host.Outbox
	w     *world
	cfg   *message.Config
	node  int
}

func (o outbox) ToClient(key auth.PublicKey, f *wire.Frame) {
	o.w.mu.Lock()
	if m, err := message.Decode(o.cfg, f); err == nil {
		if a, ok := m.ReadAnswer(); ok && !isPoll(a) {
			o.w.answers[key] = append(o.w.answers[key], answered{o.node, a.Nonce})
		}
	}
	lies := o.w.liar == o.node
	o.w.mu.Unlock()
	if lies {
		o.lying.ToClient(key, f)
	} else {
		o.Outbox.ToClient(key, f)
	}
}

// isPoll reports whether an answer is only for the question with which a gateway watches the quorum once a second.
func isPoll(a *message.ReadAnswer) bool {
	if _, indexed := a.SlotRead(); !indexed || len(a.Items) != 2 { // the last item has the slot
		return false
	}
	result, err := kv.DecodeResult(a.Items[0].Result)
	_, isStatus := result.Reply.(kv.AccessReply)
	return err == nil && isStatus
}
