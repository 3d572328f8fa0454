package wholesystem

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/sim"
)

// The genesis has these client keys.
const (
	applicationKey = iota
	gatewayKey
	genesisKeys
)

// cluster is the machines that run nodes.
type cluster struct {
	*testcluster.Cluster // only for its files
	network              *bubble.Network
	created              time.Time
	clientHosts          [genesisKeys]*bubble.Host

	mu       sync.Mutex
	machines []*machine // by node ID
}

func (p plan) genesis() *client.Genesis {
	g := testcluster.Genesis(p.nodes)
	g.Demo, g.Clients = true, make([]string, genesisKeys)
	g.Params.IntervalSlots, g.Params.LogSlots = 32, 64 // a node that was down for seconds then needs a state transfer
	g.Settings = map[string]string{"rebalance": "off", "probe-interval": "2s", "move-page-bytes": "4KiB", directory.ShardBytesName: "16KiB"}
	for id := range g.Nodes {
		g.Nodes[id].Zone = p.zoneOf(id)
	}
	for id := range p.groups {
		group := files.GenesisGroup{ID: uint64(id), Ranges: directory.Ranges{p.rangeOf(id)}}
		for seat := range p.size {
			group.Nodes = append(group.Nodes, (id+seat)%p.nodes)
		}
		g.Groups = append(g.Groups, group)
	}
	return g
}

// rangeOf returns the part of the hash space that a group starts with.
func (p plan) rangeOf(group int) directory.Range {
	share := directory.Space / uint64(p.groups)
	if group == p.groups-1 {
		return directory.Range{Lo: uint64(group) * share, Hi: directory.Space}
	}
	return directory.Range{Lo: uint64(group) * share, Hi: uint64(group+1) * share}
}

// keyspaceIn returns a name with a prefix that starts in a group, counted modulo their number.
func (p plan) keyspaceIn(group int, prefix string) string {
	for i, owned := 0, p.rangeOf(group%p.groups); ; i++ {
		name := fmt.Sprint(prefix, i)
		if at := directory.Position([]byte(name)); owned.Lo <= at && at < owned.Hi {
			return name
		}
	}
}

func (r *run) startCluster(network *bubble.Network) *cluster {
	laidOut, hosts := bubble.Create(r.t, network, r.genesis())
	c := &cluster{Cluster: laidOut, network: network, created: time.Now()}
	for key := range c.clientHosts {
		c.clientHosts[key] = network.NewHost()
		c.clientHosts[key].Own(c.clientOptions(key).Key)
	}
	for id, h := range hosts {
		m := r.newMachine(c.NodeDir(id), h)
		if id == r.liar {
			m.lie = r.lie
		}
		c.install(id, m)
	}
	return c
}

// clientOptions are those of one of the genesis's keys.
func (c *cluster) clientOptions(key int) client.Options {
	o := c.Options
	if key > 0 {
		o.Key = c.Key(fmt.Sprint("client-", key))
	}
	return o
}

// install starts a machine as the node with an ID, which is in use or the next.
func (c *cluster) install(id int, m *machine) {
	m.start()
	c.mu.Lock()
	defer c.mu.Unlock()
	if id == len(c.machines) {
		c.machines = append(c.machines, nil)
	}
	c.machines[id] = m
}

func (c *cluster) all() []*machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.machines)
}

// machine is a host and a disk, and the node that runs on them. Once it is installed, only the power faults and the loss of its zone stop and start it.
type machine struct {
	run  *run
	dir  string
	log  *slog.Logger
	host *bubble.Host
	disk *bubble.Disk
	lie  string // empty for a correct node

	retired atomic.Bool // an operator has asked to replace it
	cancel  context.CancelFunc
	stopped chan struct{}
}

func (r *run) newMachine(dir string, h *bubble.Host) *machine {
	m := &machine{run: r, dir: dir, host: h, log: r.openLog(filepath.Base(dir))}
	var err error
	m.disk, err = bubble.NewDisk(dir, r.dice(m.String()).IntN)
	r.must(err)
	r.t.Cleanup(m.stop)
	return m
}

func (m *machine) String() string { return filepath.Base(m.dir) }

func (m *machine) start() {
	o := node.Options{Dir: m.dir, FS: m.disk, Log: slog.New(errorTrap{m.log.Handler(), m}), Memory: 128 << 20}
	if m.lie != "" {
		o.Behave = func(cfg *message.Config, seat int, signer auth.Signer, next host.Outbox, after func(message.Ticks, func())) (host.Outbox, error) {
			return sim.Behaviour(m.lie, cfg, seat, signer, next, after)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.stopped = cancel, make(chan struct{})
	go func() {
		defer close(m.stopped)
		if err := node.Run(ctx, o); err != nil && ctx.Err() == nil {
			m.crashed(err.Error())
		}
	}()
}

// crashed fails the run if the node should have gone on. No fault of a plan is a reason to give up.
func (m *machine) crashed(why string) {
	if m.lie == "" && !m.retired.Load() {
		m.run.note(m.String(), model.Bystanders.Violated("a correct node has failed: %s", why))
	}
}

// stop ends the node cleanly.
func (m *machine) stop() {
	m.cancel()
	<-m.stopped
}

// powerOff ends the node so that nothing leaves it any more, and the disk keeps only what loss allows. With
// syncs above 0, that happens in the middle of the last of so many further syncs, or else after a second.
func (m *machine) powerOff(loss storage.Loss, syncs int) {
	var left *bubble.Disk
	dark := make(chan struct{})
	cut := sync.OnceFunc(func() {
		m.host.PowerOff() // first, so that the disk has all that the node has relied on
		left = m.disk.Lose(loss)
		m.log.Info("the power is off; the lines up to the next start are void")
		close(dark)
	})
	if syncs > 0 {
		m.disk.DuringSync(syncs, cut)
		select {
		case <-dark:
		case <-time.After(time.Second):
		}
	}
	cut()
	m.stop()
	m.disk = left
}

func (m *machine) powerOn() {
	m.host.PowerOn()
	m.start()
}

// errorTrap reports the errors in a node's log, because node.Run hides those after which it restarts the node.
type errorTrap struct {
	slog.Handler
	machine *machine
}

func (h errorTrap) Handle(ctx context.Context, record slog.Record) error {
	if record.Level >= slog.LevelError {
		text := record.Message
		record.Attrs(func(a slog.Attr) bool { text += " " + a.String(); return true })
		h.machine.crashed(text)
	}
	return h.Handler.Handle(ctx, record)
}

func (h errorTrap) WithAttrs(attrs []slog.Attr) slog.Handler {
	return errorTrap{h.Handler.WithAttrs(attrs), h.machine}
}
