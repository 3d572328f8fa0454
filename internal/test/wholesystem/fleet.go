package wholesystem

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	fleetTTL      = 60 * time.Second // twice as long as the faults, which may leave no quorum in all their time
	agentsPrefix  = "fleet/agents/"
	noticesPrefix = "fleet/notices/"
)

// fleetSize says how many hosts a fleet has, and how many client keys they share.
type fleetSize struct{ agents, keys int }

func (p plan) fleet() fleetSize {
	if !p.has("fleet") {
		return fleetSize{}
	}
	dice := p.dice("fleet size")
	agents := 24 + dice.IntN(77)
	return fleetSize{agents, pick(dice, 1, agents)}
}

// fleet is dozens of clients with connections of their own, which all start at once. Each keeps a key
// alive with a lease, and watches the notices that the steps write. None may lose either.
type fleet struct {
	*run
	watchers []*watcher // by agent
	joined   time.Time
}

func (r *run) startFleet(ctx context.Context) (application, error) {
	size := r.fleet()
	r.history.Info("fleet", "agents", size.agents, "keys", size.keys)
	f, failures := &fleet{run: r}, make([]error, size.agents)
	var joining sync.WaitGroup
	for agent := range size.agents {
		o := r.cluster.clientOptions(firstFleetKey + agent%size.keys)
		o.Keyspace = r.shop.name
		via := goAPI{r.connect(o)}
		f.watchers = append(f.watchers, r.watch(ctx, via, noticesPrefix, 1, 0))
		joining.Go(func() { failures[agent] = f.join(ctx, via, fmt.Sprint(agentsPrefix, agent)) })
	}
	joining.Wait()
	f.joined = time.Now()
	return f, errors.Join(failures...)
}

func (f *fleet) join(ctx context.Context, via goAPI, key string) error {
	lease, err := via.c.Grant(ctx, int64(fleetTTL/time.Second))
	if err != nil {
		return err
	}
	f.background.Go(func() {
		if err := via.c.Keep(ctx, lease.ID); err != nil {
			f.note(key, model.Bystanders.Violated("an agent has lost its lease: %v", err))
		}
	})
	_, _, err = via.c.Put(ctx, kv.Put{Key: []byte(key), Lease: lease.ID})
	return err
}

func (f *fleet) step(ctx context.Context) error {
	key, value := fmt.Sprint(noticesPrefix, rand.IntN(2)), f.unique("v")
	revision, _, err := f.shop.write(ctx, f.shop.anyAPI(), value, key)
	for _, w := range f.watchers {
		if err == nil {
			err = w.expect(ctx, kv.KV{Key: []byte(key), Value: []byte(value), Mod: revision})
		}
	}
	return err
}

// verify waits until a lease without renewals would have expired.
func (f *fleet) verify(ctx context.Context) error {
	launch.Sleep(ctx, time.Until(f.joined.Add(fleetTTL+5*time.Second)))
	found, err := f.shop.read(ctx, f.shop.anyAPI(), agentsPrefix)
	if err == nil && len(found) != len(f.watchers) {
		return model.Durability.Violated("only %d of %d agents still have their leased key", len(found), len(f.watchers))
	}
	return err
}
