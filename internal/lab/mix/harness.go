package mix

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
)

func (r *run) applicationOptions() apps.Options {
	o := apps.Options{Seed: r.Seed, Names: r.Entries, KeyDir: r.path(appDir), Patience: r.Patience, Log: r.log,
		Accounts: r.accounts(), Shards: r.shards(), FleetSize: r.FleetSize, Burst: 300 * time.Millisecond, LockBound: r.lockBound,
		SnapshotTimeout: r.timeout, HistoryTime: r.historyTime, HistoryPause: r.historyPause, DynamoDBCaller: r.dynamoCaller}
	if !r.has(entryZoneTour) { // which measures the pauses under a fixed load
		o.SpreadCallers = 128
	}
	return o
}

// harness implements apps.Harness with processes and the command line.
type harness struct{ *run }

func (h harness) Note(name string, err error) { h.note(name, err) }
func (h harness) Count(event string)          { h.count(event) }
func (h harness) Genesis() *client.Genesis    { return h.current.Load().cluster.Genesis }

// leaseExcuses are the entries that can keep a correct client from renewing while its group's time goes on.
var leaseExcuses = []string{entryFirewall, FullDisk, entryQuorumLoss}

func (h harness) Excuses(e apps.Excuse, since model.Moment) bool {
	switch s := h.current.Load(); e {
	case apps.Rebuilt:
		return s.opened > since || s.recovered.Load()
	case apps.WrongClocks:
		return h.has(entryClocks)
	case apps.NoRenewals:
		return h.underWaySince(since, leaseExcuses...)
	case apps.NodeDown:
		return !s.upSince(since)
	case apps.LostHistory: // in a long outage, a table compacts by itself what a watch still needs
		return h.has("compact") || h.underWaySince(since, "restore-keyspace", "restore-table", entryRestoreSteps) || !s.upSince(since)
	}
	return false
}

func (h harness) AddKeys(ctx context.Context, k apps.Keys) (dirs []string, _ error) {
	t := h.turn(h.current.Load(), "setup", 0)
	var flags []string
	if k.ReadOnly {
		flags = append(flags, "--read-only")
	}
	switch {
	case k.Keyspaces == "" && k.ReadOnly:
		flags = append(flags, "--rights", "proofs")
	case k.Keyspaces == "":
		flags = append(flags, "--rights", "write,proofs")
	case !k.ReadOnly && t.knowsGrants(ctx): // a hostile tenant administers its own keyspaces
		flags = append(flags, "--keyspaces", k.Keyspaces, "--rights", "admin")
	default:
		flags = append(flags, "--keyspaces", k.Keyspaces)
	}
	if k.Count > 1 {
		parent, err := t.addClient(ctx, k.Prefix, append(flags, "--count", strconv.Itoa(k.Count))...)
		for i := range k.Count {
			dirs = append(dirs, h.path(parent, fmt.Sprint(parent, "-", i+1)))
		}
		return dirs, err
	}
	for range k.Count {
		name, err := t.addClient(ctx, k.Prefix, flags...)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, h.path(name))
	}
	return dirs, nil
}

func (harness) Open(dir string) (*client.Client, error) {
	return client.Open(client.Options{Dir: dir, Timeout: callTimeout})
}

func (harness) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// NewGateway gives the gateway a copy of the applications' directory.
func (h harness) NewGateway(o apps.GatewayOptions) (apps.Gateway, error) {
	g := &gatewayProcess{run: h.run, dir: o.Name, address: fmt.Sprintf("%s:%d", h.host, 7379+h.gateways)}
	h.gateways++
	g.flags = []string{"--keyspace", o.Keyspace, "--listen", g.address}
	if o.DynamoDB {
		g.flags = []string{"--listen", "none", "--dynamodb-listen", g.address}
	}
	if o.Timeout > 0 {
		g.flags = append(g.flags, "--timeout", o.Timeout.String())
	}
	return g, copyDir(h.path(g.dir), h.path(appDir))
}

// gatewayProcess is `tagma gateway`. It lasts through all clusters of a run.
type gatewayProcess struct {
	run          *run
	dir, address string
	flags        []string
	process      *launch.Process // nil unless it was started
}

func (g *gatewayProcess) Address() string { return g.address }
func (g *gatewayProcess) Running() bool   { return g.process != nil && !g.process.Exited() }

func (g *gatewayProcess) Start() (err error) {
	cmd := g.run.program(append([]string{"gateway", "--dir", g.dir}, g.flags...)...)
	g.process, err = launch.Start(cmd, g.run.path(g.dir+".log"), (*exec.Cmd).Start)
	return err
}

// Kill also returns a violation if the gateway has survived a panic in a request.
func (g *gatewayProcess) Kill() error {
	if g.process == nil {
		return nil
	}
	g.process.Kill()
	text := g.process.Log()
	if strings.Contains(text, "contradicted f+1 others") {
		g.run.count(eventLiarNoticed)
	}
	if crashLine.MatchString(text) || strings.Contains(text, "panic serving") {
		return model.Bystanders.Violated("%s.log has a panic", g.dir)
	}
	return nil
}

func (g *gatewayProcess) WhilePaused(meanwhile func() error) error {
	return inject.WhilePaused(g.process, meanwhile)
}
