package demo

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/frontend"
	"github.com/tagma-db/tagma/internal/tool/console"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/kv"
)

const (
	keyspace     = "tagma-demo"
	readyTimeout = time.Minute // for the cluster to answer
)

// Options say how a demo runs. All but Liars, AnyPort, DynamoDB, StaleReads and those of a spare are required.
type Options struct {
	Liars    map[int]string // by node ID: a behaviour of package sim
	Listen   string         // loopback address of the gateway
	AnyPort  bool           // use a free port if that one is busy
	DynamoDB string         // loopback address for DynamoDB's API
	Console  net.Listener

	StaleReads time.Duration // of the gateway

	// Register adds a node to the cluster, or replaces the node with that ID if it is not
	// negative. It returns the ID and the directory that it has created for the new key.
	Register func(ctx context.Context, replaces int, n directory.Identity) (id int, dir string, err error)
	// Spare adds a node without replicas, keeps writing, and logs how a liar is removed. It needs StopRebalancing,
	// which turns the setting rebalance off.
	Spare           bool
	StopRebalancing func(context.Context) error
	// Ready is called once the cluster serves requests.
	Ready func(*File)
	// Log is told of processes that end or are slow, and Notice of everything else.
	Log, Notice func(format string, args ...any)
}

// Demo is the directory of a demo cluster, and the processes that run in it.
type Demo struct {
	dir     string
	genesis *client.Genesis
	options Options
	liars   map[int]string // by ID: behaviour
	nodes   []*child       // the latest processes
	ports   portReservations
	started time.Time
}

// Open reads the cluster in dir, if there is one. It must be a demo's, and not running.
func Open(dir string) (*Demo, error) {
	d := &Demo{dir: dir}
	g, err := client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return d, nil
	case err != nil:
		return nil, err
	case !g.Demo:
		return nil, advice.Refuse("name another directory with --dir", "%s holds a real cluster, made without --demo", dir)
	}
	if pids := d.running(); pids != "" {
		return nil, advice.Refuse(fmt.Sprintf("press Ctrl-C in the demo there or, if none runs, run `kill %s`; or name another directory with --dir", pids),
			"nodes of %s are running, as process %s", dir, pids)
	}
	d.genesis = g
	return d, nil
}

// Genesis returns that of the cluster, or nil if there is none yet.
func (d *Demo) Genesis() *client.Genesis { return d.genesis }

// Close releases the ports that the demo has reserved.
func (d *Demo) Close() { d.ports.release() }

// Create makes a new cluster of count nodes, in place of the one that Open has found.
func (d *Demo) Create(count int, layout *founding.Options) error {
	addresses, err := d.ports.freeAddresses(count)
	if err != nil {
		return err
	}
	g, err := founding.Plan("demo", true, addresses)
	if err != nil {
		return err
	}
	if err := layout.Apply(g); err != nil {
		return err
	}
	if d.genesis != nil {
		if err := removeCluster(d.dir); err != nil {
			return err
		}
	}
	d.genesis, g.Renewal = g, true
	return founding.Create(d.dir, g)
}

// Run starts the nodes, waits until they answer, and supervises them until ctx ends or
// none is left. It stops them before it returns.
func (d *Demo) Run(ctx context.Context, o Options) error {
	d.options, d.liars, d.started = o, map[int]string{}, time.Now()
	maps.Copy(d.liars, o.Liars)
	exits := make(chan *child, len(d.genesis.Nodes))
	file, err := d.startAll(exits)
	if err == nil {
		err = d.await(ctx, exits)
	}
	if err == nil && ctx.Err() == nil {
		var end func()
		if end, err = d.openGateway(ctx, file); err == nil {
			err = buttons{d, file, exits}.run(ctx)
			end()
		}
	}
	stopped, forced := d.stopAll(exits)
	if err == nil && forced > 0 {
		o.Log("stopped %d nodes, %d of them by force", stopped, forced)
	} else if err == nil {
		o.Log("stopped %d nodes", stopped)
	}
	if pids := d.running(); pids != "" {
		d.options.Log("manually started nodes are still running; `kill %s` stops them", pids)
	}
	return err
}

func (d *Demo) startAll(exits chan<- *child) (*File, error) {
	file := &File{Format: 1, Cluster: founding.ClusterID(d.genesis), Client: filepath.Join(d.dir, "client"), Nodes: d.members(), Console: console.Options{}.URL(d.options.Console)}
	var members []string
	for _, member := range file.Nodes {
		members = append(members, member.Address)
		d.ports.reserve(member.Address) // Create may have done so; if the port is in use, its node reports that
	}
	monitors, err := d.ports.freeAddresses(len(members), members...)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(d.liars)) {
		if !slices.ContainsFunc(file.Nodes, func(n Node) bool { return n.ID == id }) {
			d.options.Notice("node %d has been removed, so it cannot lie; add --fresh to start again with a new cluster", id)
		}
	}
	for i := range file.Nodes {
		file.Nodes[i].Monitor = monitors[i]
		if id := file.Nodes[i].ID; d.expelled(id) {
			d.options.Notice("node %d is convicted of lying, so it does not start; add --fresh to start again with a new cluster", id)
			delete(d.liars, id)
		} else if err := d.launch(file, i, exits); err != nil {
			return nil, err
		}
	}
	return file, d.write(file)
}

// openGateway lets etcd's and DynamoDB's clients in until end.
func (d *Demo) openGateway(ctx context.Context, file *File) (end func(), err error) {
	c, err := client.Open(client.Options{Dir: d.dir, Timeout: gateway.Timeout})
	if err != nil {
		return nil, err
	}
	o := frontend.Options{Listen: d.options.Listen, StaleReads: d.options.StaleReads}
	if !o.Local() {
		c.Close()
		return nil, advice.Usage("listen on 127.0.0.1", "--listen %s: a demo listens only on loopback", d.options.Listen)
	}
	o.DynamoDB.Listen = d.options.DynamoDB
	s, err := frontend.Open(ctx, c, o)
	if errors.Is(err, syscall.EADDRINUSE) && d.options.AnyPort {
		o.Listen = "127.0.0.1:0"
		s, err = frontend.Open(ctx, c, o)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	stop := s.Start()
	file.Gateway, file.DynamoDB = s.Addresses(), s.DynamoDBURL()
	file.AccessKeyID, file.Secret = gateway.DynamoDBCredentials(c)
	return func() {
		stop()
		c.Close()
	}, d.write(file)
}

// await waits until the cluster has committed a write and every node has started
// or exited.
func (d *Demo) await(ctx context.Context, exits <-chan *child) error {
	c, err := client.Open(client.Options{Dir: d.dir, Keyspace: keyspace})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	answered := make(chan error, 1)
	go func() {
		_, _, err := c.Put(ctx, kv.Put{Key: []byte("started"), Value: []byte(time.Now().UTC().Format(time.RFC3339))})
		answered <- err
	}()
	poll := time.NewTicker(20 * time.Millisecond)
	defer poll.Stop()
	for lost, serving := 0, false; !serving || len(d.starting()) > 0 && ctx.Err() == nil; {
		select {
		case <-poll.C:
		case err := <-answered:
			if err != nil && ctx.Err() != context.Canceled {
				return advice.Wrap(err, fmt.Sprintf("see %s/node-*/log.txt", d.dir), "the cluster did not answer: %v", err)
			}
			serving = true
		case dead := <-exits:
			d.report(dead)
			if lost++; lost > founding.GroupSize(d.genesis).F() {
				return advice.Refuse(fmt.Sprintf("fix the error in %s", filepath.Join(dead.dir, LogName)),
					"%d of %d nodes did not start; node %d: %s", lost, len(d.nodes), dead.id, dead.lastLine())
			}
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		for _, slow := range d.starting() {
			d.options.Log("node %d is still starting after %v; see %s", slow.id, readyTimeout, filepath.Join(slow.dir, LogName))
		}
	}
	settle(ctx, c)
	return nil
}

// starting returns the nodes that have neither exited nor written their pid file.
func (d *Demo) starting() []*child {
	return slices.DeleteFunc(slices.Clone(d.nodes), func(c *child) bool {
		return c.reported || ReadPID(c.dir) == c.cmd.Process.Pid
	})
}

// settle waits until no node says any more that it is joining, for a few
// seconds at most: the cluster answers without it, status would show it.
func settle(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		joining := false
		ask, done := context.WithTimeout(ctx, 300*time.Millisecond)
		for _, p := range c.Probe(ask) {
			joining = joining || p.Report != nil && p.Report.State != ""
		}
		done()
		if !joining {
			return
		}
	}
}

// watch reports nodes that die, until it is told to stop or none is left.
func (d *Demo) watch(ctx context.Context, exits <-chan *child, calls <-chan func()) error {
	for {
		select {
		case call := <-calls:
			call()
		case <-ctx.Done():
			return nil
		case dead := <-exits:
			d.report(dead)
			if d.left() == 0 {
				return advice.Refuse(fmt.Sprintf("see %s/node-*/log.txt, then start the demo again", d.dir), "all nodes have exited")
			}
		}
	}
}

func (d *Demo) report(dead *child) {
	dead.reported = true
	if d.expelled(dead.id) {
		delete(d.liars, dead.id)
		d.options.Log("node %d has stopped, because it is convicted of lying; `tagma node remove %[1]d --dir %s` ends the incident", dead.id, shell.Path(d.dir))
		return
	}
	if d.keyRetired(dead.dir) {
		delete(d.liars, dead.id)
		d.options.Log("node %d has stopped, because it was removed, replaced or pardoned; never start %s again", dead.id, shell.Path(dead.dir))
		return
	}
	text := fmt.Sprintf("node %d exited: %s", dead.id, dead.status)
	if last := dead.lastLine(); last != "" {
		text += "; last log line: " + last
	}
	d.options.Log("%s; start it again with `tagma start %s`", text, shell.Path(dead.dir))
}
