package node

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// askTimeout bounds the delay of a start by peers that neither answer nor refuse.
const askTimeout = 2 * time.Second

// machineGuard keeps a node from taking part with the wrong machine. A used
// directory decides by its contents. An empty one follows its peers, or, if they
// do not answer, the first state that it fetches from them.
type machineGuard struct {
	check     *datadir.MachineCheck
	group     machineid.Group
	answers   map[string][]byte            // to the questions of package machineid
	peers     machineid.ID                 // what f+1 of them ran before the start
	undecided bool                         // neither they nor a state have told the machine
	fetching  bool                         // the first fetched state is still to be checked
	late      atomic.Pointer[machineid.ID] // their answer after the start, until err has seen it
}

// preflight runs the checks that ask other processes. It comes before the node
// listens, so that nodes that start together do not wait for each other.
func preflight(o Options, f *folder, identity *transport.Identity) (*machineGuard, error) {
	if o.Listen != "" || o.Addresses[f.ID] != "" { // otherwise a copy cannot bind the original's address
		if err := f.refuseDuplicate(context.Background()); err != nil {
			return nil, err
		}
	}
	check, err := datadir.NewMachineCheck(o.Dir, o.Machine)
	if err != nil {
		return nil, err
	}
	g := &machineGuard{check: check, answers: machineid.Answers(check.Machine, check.Own)}
	g.group = machineid.Group{Addresses: f.addressesBySeat(o), Identity: identity}
	g.group.Config, g.group.Members = f.Directory.Epoch.Config, f.Directory.Epoch.Members
	if check.Recorded != check.Own {
		ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
		defer cancel()
		g.peers = g.group.Ask(ctx)
	}
	return g, nil
}

// addressesBySeat returns the overridden addresses of group 0's members.
func (f *folder) addressesBySeat(o Options) map[int]string {
	if f.Directory.Version == 0 {
		return o.Addresses
	}
	addresses := map[int]string{}
	for seat, key := range f.Directory.Epoch.Config.Members {
		if node := f.Directory.NodeOf(key); node != nil {
			addresses[seat] = o.Addresses[node.ID]
		}
	}
	return addresses
}

// admit replays the log against the signed roots, unless the machine is refused first.
func (g *machineGuard) admit(o host.Options, rec host.Recovery) error {
	c, newcomer := g.check, len(rec.Epochs) > 0
	c.Owner, c.Certain = c.Recorded, true // an empty group says nothing about the next
	if err := c.Inspect(o, rec); err != nil {
		return err
	}
	if c.Empty && (g.peers.Kind != "" || !newcomer) { // a founding member is bound only once it is used
		c.Owner, c.Certain = g.peers, true
	}
	g.fetching = c.Empty && c.Owner.Kind == "" && (newcomer || c.Own.Kind == machineid.KeyValue)
	if c.Recorded != c.Own && o.Store.Applied() == 0 {
		// Opening the real store would change its layout, and so lock out a right program
		// that is still built on the previous release.
		o.Store, o.Migrate = storage.NewMemRows(), nil
	}
	if c.Recorded != c.Own {
		o.Audit = nil // the results may be those of the wrong machine
	}
	err := c.Replay(func() (int, error) { return host.Replay(o, rec) })
	g.undecided = !c.Override && g.peers.Kind == "" && o.Store.Applied() == 0
	return err
}

// fetched checks rows that a state transfer has filled, before anything executes on them.
// A first transfer also flushes its progress, but with no slot applied.
func (g *machineGuard) fetched(rows machine.Rows, applied uint64) error {
	if !g.fetching || applied == 0 {
		return nil
	}
	var history machineid.History
	host.SampleResults(rows, history.AddResult)
	g.fetching = !history.Used && g.check.Own.Kind == machineid.KeyValue // another group may have data
	writer, _ := history.Writer()
	return g.follow(writer)
}

// follow fails if a running node's machine is not its cluster's, and then removes the record.
func (g *machineGuard) follow(cluster machineid.ID) error {
	c := *g.check
	c.Owner, c.Certain = cluster, true
	if err := c.Refusal(); err != nil {
		return errors.Join(err, machineid.ID{}.Write(c.Dir))
	}
	return nil
}

// awaitPeers keeps asking peers that were not up at the start, and calls wake with their answer.
func (g *machineGuard) awaitPeers(closing <-chan struct{}, wake func()) {
	if !g.undecided {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { <-closing; cancel() }()
	id := g.group.Await(ctx)
	g.late.Store(&id)
	wake()
}

// err reports a late answer of the peers that contradicts this node.
func (g *machineGuard) err() error {
	if g.late.Load() == nil {
		return nil
	}
	return g.follow(*g.late.Swap(nil))
}

// openHost is host.Open for a machine that the guard admits. After a refusal the
// right machine starts as if nothing had happened.
func (g *machineGuard) openHost(d *disk, o host.Options, rec host.Recovery) (*host.Host, error) {
	err := g.admit(o, rec)
	if errors.Is(err, ErrWrongMachine) {
		err = errors.Join(err, d.closeWAL(rec.Clean))
	}
	if err != nil {
		return nil, err
	}
	return host.Open(o, rec)
}

// admitEmpty checks a node that has no group yet against its record and its peers.
func (g *machineGuard) admitEmpty() error {
	if c := g.check; c.Recorded != c.Own {
		if err := g.follow(cmp.Or(g.peers, c.Recorded)); err != nil {
			return err
		}
		g.undecided = g.peers.Kind == ""
		g.fetching = g.undecided && c.Own.Kind == machineid.KeyValue
	}
	return nil
}

// record binds the directory to the machine, once all groups have admitted it.
func (g *machineGuard) record(d *disk) {
	c := g.check
	var err error
	if c.Recorded != c.Own {
		err = c.Own.Write(c.Dir)
	}
	if err = errors.Join(err, g.recordBumps(c.Dir)); err != nil {
		d.log.Warn("cannot record the state machine", "error", err)
	}
}

// recordBumps tells a recovery that lacks the machine whether it needs it.
func (g *machineGuard) recordBumps(dir string) error {
	if !g.check.Own.NeedsProgram() {
		return nil
	}
	return machineid.WriteBumps(dir, g.check.Bumps)
}
