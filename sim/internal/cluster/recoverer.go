package cluster

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// rebuilds is what the world knows of the groups that nodes rebuild, and does to those nodes.
type rebuilds struct {
	crashAt string                           // the step at which the first node that reaches it crashes
	forger  *node                            // serves a forged state, and attests a forged result
	built   map[wire.Digest]*storage.MemRows // by root: the states that correct nodes have built
}

func (r *rebuilds) reach(step string, n *node) {
	if n.w.Coverage[step]++; step == r.crashAt {
		r.crashAt = ""
		n.w.Coverage["crashes during a recovery"]++
		n.w.after(1, n.crash)
		n.w.after(n.w.between(2, second), n.start)
	}
}

// founded checks the state of a successor that members have attested, and starts its ledger.
func (r *rebuilds) founded(w *world, old uint64, g *directory.Group) {
	rows := r.built[g.Origin.Base.Root]
	w.require(rows != nil, "I13: group %d starts from a state that no correct node has built", g.ID)
	w.require(g.LostFrom == 0, "I12: group %d counts as lossy, although enough logs survive", g.ID)
	state := w.openRemains(host.Options{Store: rows}, g.Origin, g.ID, multihost.History{})
	m, hasLeases := w.reference().(salvage.LeaseRestarter)
	if hasLeases {
		w.truth.ledger(old).restartLeases(m)
	}
	l := w.truth.ledger(g.ID)
	l.succeed(w.truth.ledger(old), state.Plane().Env())
	for _, k := range w.truth.spaces {
		if hasLeases && k.owner == l {
			m.RestartLeases(referenceRows{MemRows: k.rows.MemRows, version: w.truth.dir.Protocol()})
		}
	}
}

// restartLeases makes the one change that a recovery without a loss must make to the machine's rows.
func (l *ledger) restartLeases(m salvage.LeaseRestarter) {
	for _, k := range l.w.truth.spaces {
		rows, prefix := storage.NewMemRows(), string(slices.Concat(k.hash[:], []byte{partMachine}))
		for _, key := range slices.Sorted(maps.Keys(l.rows[k])) {
			if rest, own := strings.CutPrefix(key, prefix); own {
				rows.Set([]byte(rest), []byte(l.rows[k][key]))
				delete(l.rows[k], key)
			}
		}
		m.RestartLeases(referenceRows{MemRows: rows, version: l.w.truth.dir.Protocol()})
		rows.Scan(nil, nil, func(key, value []byte) bool {
			l.rows[k][prefix+string(key)] = string(value)
			return true
		})
	}
}

// recoverer is a process's multihost.Recoverer.
type recoverer struct {
	n        *node
	donors   map[uint64]*salvage.Donor
	builders map[uint64]*salvage.Builder
	started  uint64
}

func (n *node) newRecoverer() *recoverer {
	return &recoverer{n: n, donors: map[uint64]*salvage.Donor{}, builders: map[uint64]*salvage.Builder{}}
}

func (r *recoverer) options(g *directory.Group) host.Options {
	w := r.n.w
	first := g.Origin.Epoch(w.first.Config, g.ID)
	return host.Options{Config: first.Config, First: first.Members, Machine: w.reference(), Sessions: w.sessions, Founding: w.founding,
		Protocol: g.Origin.FirstProtocol(w.version, g.ID), Verifier: idealsig.Verifier{}}
}

func (r *recoverer) send(to placement.Node, p control.Packet) {
	r.n.later(1, func() { r.n.core.SendRecovery(to, p) })
}

// Build implements multihost.Recoverer. Slots that only it executes are reported to the ledger.
func (r *recoverer) Build(s *directory.Snapshot, id uint64) {
	n, began := r.n, r.n.w.now
	r.started++
	b := salvage.NewBuilder(salvage.Job{Directory: s, Group: id, Options: r.options(s.Group(id)), Send: r.send, MaxOffer: control.MaxExport, Boot: ^(n.boots<<8 + r.started),
		Store: func(slot message.Seq) (salvage.Store, error) {
			if old := n.fetched[id]; old == nil || slot == 0 || old.Applied() > uint64(slot) {
				n.fetched[id] = storage.NewMemRows()
			}
			n.fetched[id] = n.fetched[id].Crash(n.w.random.IntN)
			return n.fetched[id], nil
		}})
	r.builders[id] = b
	var step func()
	step = func() {
		if r.builders[id] != b {
			return
		}
		if fetched, err := b.Tick(message.Ticks((n.w.now - began) / tick)); !fetched && err == nil {
			n.later(tick, step)
		} else {
			r.finish(s.Group(id), b, err)
		}
	}
	n.later(1, step)
}

func (r *recoverer) finish(g *directory.Group, b *salvage.Builder, err error) {
	n, w, seed := r.n, r.n.w, storage.NewMemRows()
	var a *directory.Attestation
	if delete(r.builders, g.ID); err == nil {
		a, err = b.Finish(seed)
	}
	w.require(!errors.Is(err, directory.ErrLossy) && !errors.Is(err, directory.ErrEmpty), "I12: node %d cannot rebuild group %d: %v", n.id, g.ID, err)
	w.logf("node %d has rebuilt group %d: %v", n.id, g.ID, err)
	if err == nil {
		w.executePrepared(g)
		if w.rebuilds.built == nil {
			w.rebuilds.built = map[wire.Digest]*storage.MemRows{}
		}
		n.built[a.Base.Root], w.rebuilds.built[a.Base.Root] = seed, seed.Crash(w.random.IntN)
		if n == w.rebuilds.forger {
			a.Base.Root[0]++
			w.Coverage["forged attestations"]++
		}
		w.rebuilds.reach("group rebuilt", n)
	}
	n.core.Rebuilt(g.ID, a, err)
}

// executePrepared has the ledger of a condemned group execute the slots that were only prepared.
func (w *world) executePrepared(g *directory.Group) {
	var survivors []*host.Remains
	for _, id := range g.Seats.Nodes {
		if n := w.nodes[id]; !n.gone && n.stores[g.ID] != nil {
			log, err := multihost.ReadLog(n.log.replay)
			w.check(err)
			copied := &replica{MemRows: n.stores[g.ID].Crash(w.random.IntN), n: n, id: g.ID}
			survivors = append(survivors, w.openRemains(copied.Options(), g.Origin, g.ID, log[g.ID]))
		}
	}
	w.check(slices.MaxFunc(survivors, func(a, b *host.Remains) int { return cmp.Compare(a.Executed(), b.Executed()) }).Complete(survivors))
}

// Answered implements multihost.Recoverer.
func (r *recoverer) Answered(survivor int, p control.Packet) {
	if b := r.builders[p.Group]; b != nil {
		b.Receive(survivor, p)
		if _, state := p.Body.(*control.State); state {
			r.n.w.rebuilds.reach("state answered", r.n)
		} else {
			r.n.w.rebuilds.reach("export answered", r.n)
		}
	}
}

// Asked implements multihost.Recoverer.
func (r *recoverer) Asked(g *directory.Group, member placement.Node, p control.Packet) {
	if r.donors[g.ID] == nil && r.n.stores[g.ID] == nil {
		// It has restarted with an older directory than the one that let it delete the store.
		r.n.w.require(r.n.w.truth.dir.Recovery(g.ID) == nil, "recovery: survivor %d has lost the store of group %d", r.n.id, g.ID)
		return
	}
	if r.donors[g.ID] == nil {
		r.donors[g.ID] = r.newDonor(g)
		r.n.w.rebuilds.reach("export asked", r.n)
	}
	p.Body = r.donors[g.ID].Answer(p)
	if m, ok := p.Body.(*control.State); ok && r.n == r.n.w.rebuilds.forger && r.n.w.oneIn(2) {
		m.Blob[len(m.Blob)-8]++ // within the last item
		r.n.w.Coverage["forged states"]++
	}
	if p.Body != nil {
		r.send(member, p)
	}
}

func (r *recoverer) newDonor(g *directory.Group) *salvage.Donor {
	n, w, o := r.n, r.n.w, r.options(g)
	log, err := multihost.ReadLog(n.log.replay)
	w.check(err)
	offer := salvage.Offer{Export: multihost.Export{Fence: n.fences[g.ID], Records: log[g.ID].Records}}
	offer.Closings.List = host.KnownClosings(o.Config, n.stores[g.ID], offer.Records)
	var state *host.Remains
	_, err = salvage.Read(&directory.Epoch{Config: o.Config, Members: o.First}, g, []salvage.Log{offer.Log()}, o.Verifier).Reach(func(slot message.Seq) (_ *host.Remains, err error) {
		o.Store = n.stores[g.ID].Crash(w.random.IntN)
		state, err = host.OpenAt(o, host.Recovery{Records: log[g.ID].Replay, Next: 1, Boot: 1}, slot)
		return state, err
	})
	if errors.Is(err, host.ErrNoState) {
		state, err = nil, nil
	}
	w.check(err)
	d, err := salvage.NewDonor(offer, state)
	w.check(err)
	return d
}

// Progress implements multihost.Recoverer.
func (*recoverer) Progress(uint64) (bytes uint64, awaited []int) { return 0, nil }

// Stop implements multihost.Recoverer.
func (r *recoverer) Stop(id uint64) { delete(r.builders, id) }

// Groups implements multihost.Recoverer.
func (r *recoverer) Groups() []uint64 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Sorted(maps.Keys(r.donors)), slices.Sorted(maps.Keys(r.n.fetched))))))
}

// Drop implements multihost.Recoverer.
func (r *recoverer) Drop(id uint64) {
	r.Stop(id)
	delete(r.donors, id)
	delete(r.n.fetched, id)
}
