package wholesystem

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/state/storage"
)

const zoneCount = 3

// zoneOf returns the zone of a node's ID. A node that is added has none.
func (p plan) zoneOf(id int) string {
	if !p.zoned || id < 0 {
		return ""
	}
	return string(rune('a' + id%zoneCount))
}

// victims returns the nodes of a zone. If the liar is elsewhere, one of them stays, so that n−q are faulty in all.
func (p plan) victims(zone int) (ids []int) {
	for id := zone; id < p.nodes; id += zoneCount {
		ids = append(ids, id)
	}
	if p.liar >= 0 && !slices.Contains(ids, p.liar) {
		return ids[:quorum.Size(p.size).Outages()-1]
	}
	return ids
}

// loseZones takes one zone away, and then another as soon as the first is back. The other faults heal before
// anything must work again, but here every application and an operator's command must work during the outage.
func (r *run) loseZones(ctx context.Context, o *operator, callers []caller) error {
	dice := r.dice("lost zones")
	for _, zone := range dice.Perm(zoneCount)[:2] {
		began := time.Now().Add(between(dice, 100*time.Millisecond, 2*time.Second))
		var running sync.WaitGroup
		for _, c := range callers {
			running.Go(func() {
				r.drive(ctx, c, began.Add(3*time.Second))
				r.note(c.Name, r.require(ctx, model.Bystanders, "a step of "+c.Name+" without a zone", c.step))
			})
		}
		async.Sleep(ctx, time.Until(began))
		bringBack := o.loseZone(dice, r.victims(zone))
		running.Wait()
		changing, cancel := context.WithTimeout(ctx, patience)
		err := o.execute(changing, &directory.Configure{Name: "max-txn-ops", Value: "128"})
		if err == nil {
			err = bringBack(changing)
		}
		if cancel(); err != nil {
			return model.WayBack.Violated("a command has not finished without zone %s: %v", r.zoneOf(zone), err)
		}
	}
	return nil
}

// loseZone cuts the power of some nodes, drops their packets, or loses them with their disks.
func (o *operator) loseZone(dice *rand.Rand, ids []int) (bringBack func(context.Context) error) {
	var lost []*machine
	for _, id := range ids {
		lost = append(lost, o.cluster.all()[id])
	}
	var heal func()
	switch dice.IntN(3) {
	case 0:
		heal = o.cutPower(dice, lost)
	case 1:
		heal = o.silence(lost)
	default:
		return o.loseDisks(ids, lost)
	}
	return func(context.Context) error {
		o.history.Info("the zone returns")
		heal()
		return nil
	}
}

// silence drops the packets of some machines, and resets no connection.
func (r *run) silence(machines []*machine) (heal func()) {
	r.history.Info("silent zone", "nodes", machines)
	var repairs []func()
	for _, m := range machines {
		repairs = append(repairs, r.cluster.network.Impair(m.host, nil, cut))
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

func (o *operator) loseDisks(ids []int, machines []*machine) (replace func(context.Context) error) {
	o.history.Info("lost for good", "nodes", machines)
	for _, m := range machines {
		m.retired.Store(true)
		m.powerOff(storage.LossAll, 0)
	}
	return func(ctx context.Context) error {
		for _, id := range ids {
			if err := o.install(ctx, id); err != nil {
				return err
			}
		}
		return nil
	}
}
