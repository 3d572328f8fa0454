package wholesystem

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/bubble"
)

// fault begins something that lasts until heal is called. Faults may exceed f: only liars count against safety.
type fault func(r *run, dice *rand.Rand) (heal func())

// The faults of one list follow each other, and overlap with those of the other.
var (
	powerFaults = []fault{(*run).blackout, (*run).blackout, (*run).powerLoss, (*run).powerLoss, (*run).restart}
	linkFaults  = []fault{(*run).cutLink, (*run).isolate, (*run).partition, (*run).slowHost, (*run).slowHost, (*run).slowPeers, (*run).resetHost}
)

// inflict draws one fault after the other, and has healed the last at about the given time.
func (r *run) inflict(ctx context.Context, subject string, faults []fault, healed time.Time) {
	dice := r.dice(subject)
	for async.Sleep(ctx, min(between(dice, time.Second, 9*time.Second), time.Until(healed))) && time.Now().Before(healed) {
		lasts := between(dice, 200*time.Millisecond, pick(dice, time.Second, 3*time.Second, 8*time.Second))
		heal := pick(dice, faults...)(r, dice)
		async.Sleep(ctx, min(lasts, time.Until(healed)))
		heal()
		r.history.Info("healed", "fault", subject)
	}
}

// shuffled returns the machines in a random order.
func (r *run) shuffled(dice *rand.Rand) []*machine {
	all := r.cluster.all()
	own := rand.New(rand.NewPCG(dice.Uint64(), 0)) // the number of machines must not affect later draws
	own.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (r *run) blackout(dice *rand.Rand) (heal func()) { return r.cutPower(dice, r.cluster.all()) }

func (r *run) powerLoss(dice *rand.Rand) (heal func()) {
	return r.cutPower(dice, r.shuffled(dice)[:pick(dice, 1, 1, 2, 3)])
}

func (r *run) cutPower(dice *rand.Rand, victims []*machine) (heal func()) {
	loss, syncs := pick(dice, storage.LossAll, storage.LossAll, storage.LossDrawn, storage.LossTorn), pick(dice, 0, 1, 1, 2, 5)
	r.history.Info("power loss", "nodes", victims, "loss", loss, "syncs", syncs)
	var dying sync.WaitGroup
	for _, m := range victims {
		dying.Go(func() { m.powerOff(loss, syncs) })
	}
	r.writeDuringPowerLoss(syncs)
	dying.Wait()
	return func() {
		for _, m := range victims {
			m.powerOn()
		}
	}
}

// writeDuringPowerLoss makes the next syncs those of writes to new keys. Most other syncs belong to
// operations that have more steps to come, or that a later write hides, so their loss would not show.
func (r *run) writeDuringPowerLoss(syncs int) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 100*time.Millisecond)
	defer cancel()
	for range syncs {
		r.note("power", r.apps.Shop.Write(ctx, r.apps.Unique(apps.LedgerPrefix), r.apps.Unique("v")))
	}
}

func (r *run) restart(dice *rand.Rand) (heal func()) {
	m := r.shuffled(dice)[0]
	r.history.Info("clean stop", "node", m)
	m.stop()
	return m.start
}

var cut = bubble.Path{Cut: true}

func (r *run) cutLink(dice *rand.Rand) (heal func()) {
	a, b := r.anyHost(dice), r.shuffled(dice)[0].host
	r.history.Info("cut link", "from", a.Address(), "to", b.Address())
	return r.cluster.network.Impair(a, b, cut)
}

func (r *run) isolate(dice *rand.Rand) (heal func()) {
	h := r.anyHost(dice)
	r.history.Info("isolate", "host", h.Address())
	return r.cluster.network.Impair(h, nil, cut)
}

// partition separates two nodes from the others. Clients reach both sides.
func (r *run) partition(dice *rand.Rand) (heal func()) {
	all := r.shuffled(dice)
	r.history.Info("partition", "nodes", all[:2])
	var repairs []func()
	for _, a := range all[:2] {
		for _, b := range all[2:] {
			repairs = append(repairs, r.cluster.network.Impair(a.host, b.host, cut))
		}
	}
	return healAll(repairs)
}

func healAll(repairs []func()) (heal func()) {
	return func() {
		for _, repair := range repairs {
			repair()
		}
	}
}

func (r *run) slowHost(dice *rand.Rand) (heal func()) {
	h := r.anyHost(dice)
	path := bubble.Path{Delay: between(dice, 5*time.Millisecond, pick(dice, 50*time.Millisecond, time.Second)), PerByte: pick(dice, 0, 20*time.Microsecond)}
	r.history.Info("slow links", "host", h.Address(), "delay", path.Delay, "per_byte", path.PerByte)
	return r.cluster.network.Impair(h, nil, path)
}

// slowPeers puts the nodes far apart, and leaves the clients near each of them. A read can then overtake the votes for a write.
func (r *run) slowPeers(dice *rand.Rand) (heal func()) {
	all, path := r.cluster.all(), bubble.Path{Delay: between(dice, 50*time.Millisecond, 300*time.Millisecond)}
	r.history.Info("slow links between all nodes", "delay", path.Delay)
	var repairs []func()
	for i, a := range all {
		for _, b := range all[:i] {
			repairs = append(repairs, r.cluster.network.Impair(a.host, b.host, path))
		}
	}
	return healAll(repairs)
}

func (r *run) resetHost(dice *rand.Rand) (heal func()) {
	h := r.anyHost(dice)
	r.history.Info("reset connections", "host", h.Address())
	h.Reset()
	return func() {}
}

// anyHost returns that of a node, of the applications' client, or of the gateway's.
func (r *run) anyHost(dice *rand.Rand) *bubble.Host {
	return pick(dice, r.shuffled(dice)[0].host, pick(dice, r.cluster.clientHosts[:]...))
}
