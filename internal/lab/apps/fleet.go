package apps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	// FleetSize is the default number of agents.
	FleetSize = 32

	fleetKeyspace = "fleet"
	configPrefix  = "config/"       // of the keys that all agents watch
	hostPrefix    = "hosts/"        // of the key that each attaches to its lease
	agentRenewal  = 5 * time.Second // the mean pause
)

func (r *Run) agentTTL() time.Duration { return max(6*agentRenewal, 2*r.LongestOutage) }

// fleet is many independent clients that each hold a lease and watch a prefix. Half have a key and a
// directory of their own, and the others share one. They run from the setup until the last checks.
type fleet struct {
	dirs   []string // of each agent
	agents []*fleetAgent
	expiry time.Time // of their first leases, if nobody renewed those
}

// enrolFleet registers the agents' keys, and starts them.
func (r *Run) enrolFleet(ctx context.Context) error {
	size := cmp.Or(r.FleetSize, FleetSize)
	shared, err := r.addKey(ctx, Keys{Prefix: "shared"})
	if err != nil {
		return err
	}
	if size > 1 {
		r.fleet.dirs, err = r.AddKeys(ctx, Keys{Prefix: "hosts", Count: size / 2})
	}
	for len(r.fleet.dirs) < size {
		r.fleet.dirs = append(r.fleet.dirs, shared)
	}
	if err == nil {
		r.startFleet(r.background)
	}
	return err
}

// fleetChanges changes a watched key, and waits until every agent has seen that and holds its lease.
// Then one client writes to many keyspaces.
func (r *Run) fleetChanges() Step {
	return func(ctx context.Context) error {
		c := r.client.Keyspace(fleetKeyspace)
		put := kv.Put{Key: fmt.Append(nil, configPrefix, rand.IntN(4)), Value: []byte(r.Unique("v"))}
		_, revision, err := c.Put(ctx, put)
		if err != nil {
			return err
		}
		end := time.Now().Add(CallTimeout)
		for i, a := range r.fleet.agents {
			for a.seen.Load() < revision || !a.holds.Load() {
				if time.Now().Before(end) && async.Sleep(ctx, 20*time.Millisecond) {
					continue
				}
				if seen := a.seen.Load(); seen < revision {
					return model.Watches.Unmet("agent %d is at revision %d of %d", i, seen, revision)
				}
				return fmt.Errorf("agent %d holds no lease", i)
			}
			if err := a.checkEvent(put, revision); err != nil && !r.Excuses(Rebuilt, r.began) {
				return err
			}
		}
		hosts, _, err := c.Range(ctx, kv.Range{Interval: kv.Prefix([]byte(hostPrefix)), CountOnly: true})
		if err == nil && hosts.Count != int64(len(r.fleet.agents)) {
			err = fmt.Errorf("%d of %d agents have their key", hosts.Count, len(r.fleet.agents))
		}
		if err != nil {
			return err
		}
		return r.spreadWrites(ctx)
	}
}

// startFleet starts all agents at once.
func (r *Run) startFleet(ctx context.Context) {
	r.fleet.expiry = time.Now().Add(r.agentTTL() + agentRenewal)
	for i, dir := range r.fleet.dirs {
		a := &fleetAgent{run: r, key: fmt.Append(nil, hostPrefix, i)}
		r.fleet.agents = append(r.fleet.agents, a)
		r.tasks.Go(func() {
			c, err := r.Open(dir)
			if err != nil {
				r.Note(Fleet, model.Bystanders.Violated("an agent cannot open its directory: %v", err))
				return
			}
			defer c.Close()
			a.Client = c.Keyspace(fleetKeyspace)
			var watching sync.WaitGroup
			watching.Go(func() { a.repeat(ctx, a.watch) })
			a.repeat(ctx, a.keepLease)
			watching.Wait()
		})
	}
}

// fleetAgent is one host of the fleet.
type fleetAgent struct {
	run *Run
	*client.Client
	key []byte

	holds  atomic.Bool           // it has a lease with its key, as far as it knows
	seen   atomic.Int64          // the revision up to which its mirror is complete
	newest atomic.Pointer[kv.KV] // of its last event; nil before the first

	mirror   model.Mirror // nil before it has listed the keys
	mirrored model.Moment // when it began to list them
}

// repeat runs a task again after each failure, with back-off.
func (a *fleetAgent) repeat(ctx context.Context, task Step) {
	for pause := failurePause; ; pause = min(2*pause, agentRenewal) {
		err := task(ctx)
		if ctx.Err() != nil {
			return
		}
		a.run.Note(Fleet, err)
		async.Sleep(ctx, pause/2+rand.N(pause))
	}
}

// keepLease returns only when it has no lease. Calls may fail, but only a few faults excuse the lease's end.
func (a *fleetAgent) keepLease(ctx context.Context) error {
	granting := model.Now()
	renewed := granting
	lease, err := a.Grant(ctx, int64(a.run.agentTTL()/time.Second))
	if err != nil {
		return err
	}
	if _, _, err := a.Put(ctx, kv.Put{Key: a.key, Lease: lease.ID}); err != nil {
		return err
	}
	a.holds.Store(true)
	defer a.holds.Store(false)
	if a.run.LongestOutage > 0 { // Keep gives up after a TTL without an answer, and no outage lasts that long
		return model.Bystanders.Violated("the agent of %s has lost its lease: %v", a.key, a.Keep(ctx, lease.ID))
	}
	for pause := rand.N(agentRenewal); async.Sleep(ctx, pause); {
		called := model.Now()
		switch _, err := a.Execute(ctx, kv.KeepAlive{ID: lease.ID}); {
		case err == nil:
			renewed, pause = called, agentRenewal/2+rand.N(agentRenewal)
		case !errors.Is(err, kv.CodeLeaseNotFound):
			pause = time.Second/2 + rand.N(time.Second)
		case a.run.timeInDoubt(granting) || a.run.Excuses(NoRenewals, renewed):
			return err
		default:
			return model.Bystanders.Violated("the agent of %s has lost its lease, and no fault excuses that", a.key)
		}
	}
	return ctx.Err()
}

// watch follows the prefix, and goes on where it has stopped. Only a rebuilt cluster makes it list the keys again.
func (a *fleetAgent) watch(ctx context.Context) error {
	keys := kv.Prefix([]byte(configPrefix))
	if a.mirror == nil || a.run.Excuses(Rebuilt, a.mirrored) {
		listing := model.Now()
		list, revision, err := a.Range(ctx, kv.Range{Interval: keys})
		if err != nil {
			return err
		}
		a.mirror, a.mirrored = model.Mirror{}, listing
		for _, pair := range list.KVs {
			a.mirror[string(pair.Key)] = model.StateOf(pair)
		}
		a.seen.Store(revision)
	}
	for r, err := range a.Watch(ctx, keys, client.WatchOptions{From: a.seen.Load() + 1}) {
		if err != nil {
			return cmp.Or(ctx.Err(), a.run.judgeWatchEnd(a.mirrored, cmp.Or(model.CheckWatchEnd(err), err)))
		}
		if err := a.receive(r); err != nil {
			a.mirror = nil
			return err
		}
	}
	return cmp.Or(ctx.Err(), model.CheckWatchEnd(nil))
}

// receive also checks the order of revisions, because the mirror follows each key by itself.
func (a *fleetAgent) receive(r client.Revision) error {
	if seen := a.seen.Load(); r.Number <= seen {
		return model.Watches.Violated("an agent has received revision %d after revision %d", r.Number, seen)
	}
	if err := a.mirror.Apply(r); err != nil {
		return err
	}
	for _, e := range r.Events {
		a.newest.Store(&e.KV)
	}
	a.seen.Store(r.Number)
	return nil
}

// checkEvent compares the event of a put that the agent has seen, unless a later one has followed.
func (a *fleetAgent) checkEvent(put kv.Put, revision int64) error {
	if got := a.newest.Load(); got != nil && got.Mod == revision && !equal(*got, kv.KV{Key: put.Key, Value: put.Value, Mod: revision}) {
		return model.Watches.Violated("an agent has received %s=%q for the put of %s=%q", got.Key, got.Value, put.Key, put.Value)
	}
	return nil
}
