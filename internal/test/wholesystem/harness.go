package wholesystem

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/test/bubble"
)

func (r *run) applicationOptions() apps.Options {
	return apps.Options{Seed: r.seed, Names: r.workloadNames(), KeyDir: filepath.Join(r.cluster.Dir, "client"),
		Patience: model.Patience(patience), Log: slog.NewLogLogger(r.history.Handler(), slog.LevelInfo), Place: r.keyspaceIn,
		Impatient: true, LongestOutage: r.length, Accounts: 40, Shards: max(2, r.groups), FleetSize: 24 + r.dice("fleet size").IntN(77),
		SpreadCallers: 8, HistoryTime: 3 * time.Second, HistoryPause: 2 * time.Second,
		Burst: 20 * time.Millisecond} // computing takes no virtual time, so that is several calls
}

// harness implements apps.Harness in the bubble.
type harness struct {
	*operator
	local *bubble.Host // no fault hits its connections, because a gateway runs beside its application
}

func (h harness) Note(name string, err error) { h.note(name, err) }
func (h harness) Count(event string)          { h.history.Info("event", "is", event) }
func (h harness) Genesis() *client.Genesis    { return h.cluster.Genesis }

// Excuses grants only what the bound on locks needs: no fault of a plan suspends another promise.
func (harness) Excuses(e apps.Excuse, _ model.Moment) bool { return e == apps.NodeDown }

func (h harness) Dial(ctx context.Context, address string) (net.Conn, error) {
	return h.local.Dial(ctx, address)
}

func (h harness) AddKeys(ctx context.Context, k apps.Keys) (dirs []string, _ error) {
	add := &directory.PutClients{Rights: directory.FounderRights}
	if k.Keyspaces != "" {
		add.Rights, add.Keyspaces = directory.AdminAt(h.cluster.Genesis.Protocol), []string{k.Keyspaces}
	}
	if k.ReadOnly {
		add.Rights &^= directory.Levels
	}
	for range k.Count {
		key, name := h.newKey(), h.apps.Unique(k.Prefix)
		dir := filepath.Join(h.cluster.Dir, name)
		h.must(os.Mkdir(dir, 0o700))
		h.must(files.WriteKey(filepath.Join(dir, client.KeyFile), key))
		add.Keys = append(add.Keys, directory.NamedKey{Name: name, Key: auth.NewSigner(key).Public()})
		dirs = append(dirs, dir)
	}
	return dirs, h.execute(ctx, add)
}

func (h harness) Open(dir string) (_ *client.Client, err error) {
	o := h.cluster.Options
	o.Timeout = apps.CallTimeout
	if o.Key, err = client.ReadKey(filepath.Join(dir, client.KeyFile)); err != nil {
		return nil, err
	}
	return h.connect(o), nil
}

func (h harness) NewGateway(o apps.GatewayOptions) (apps.Gateway, error) {
	return &gatewayHost{GatewayOptions: o, run: h.run, host: h.cluster.network.NewHost(), log: h.openLog(o.Name)}, nil
}

// gatewayHost runs a gateway. Its links to the nodes start at the host of its key, where faults hit them.
type gatewayHost struct {
	apps.GatewayOptions
	run  *run
	host *bubble.Host
	log  *slog.Logger
	stop func() error // nil unless it runs
}

func (g *gatewayHost) Address() string { return g.host.Address() }
func (g *gatewayHost) Running() bool   { return g.stop != nil }

func (g *gatewayHost) Start() error {
	o := g.run.cluster.clientOptions(gatewayKey)
	if g.DynamoDB {
		o = g.run.cluster.clientOptions(applicationKey)
	}
	o.Keyspace, o.Timeout = g.Keyspace, cmp.Or(g.Timeout, gateway.Timeout)
	c := g.run.connect(o)
	etcd, err := gateway.New(gateway.Options{Client: c, Advertise: "http://" + g.Address(), Log: g.log})
	g.run.must(err)
	l, err := g.run.cluster.network.Listen(g.Address())
	g.run.must(err)
	serve, closeAPI := etcd.ServeAll, func() {}
	if g.DynamoDB {
		d, err := etcd.NewDynamoDB(gateway.DynamoDBOptions{})
		g.run.must(err)
		serve, closeAPI = d.Serve, d.Close
	}
	served := make(chan error)
	go func() { served <- serve(gateway.Listener{Listener: l}) }()
	g.stop = func() error {
		c.Close() // first, so that it cancels no transaction and releases no lock
		closeAPI()
		etcd.Close()
		return <-served
	}
	return nil
}

func (g *gatewayHost) Kill() error {
	if g.stop == nil {
		return nil
	}
	g.host.PowerOff()
	defer g.host.PowerOn()
	err := g.stop()
	g.stop = nil
	if err != nil {
		return model.Bystanders.Violated("%s has failed: %v", g.Name, err)
	}
	return nil
}

// WhilePaused only cuts the gateway off from its callers. Unlike a stopped process, it goes on with its background work.
func (g *gatewayHost) WhilePaused(meanwhile func() error) error {
	defer g.run.cluster.network.Impair(g.host, nil, cut)()
	return meanwhile()
}
