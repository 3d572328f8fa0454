package cluster

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// backupCoverage: a hold keeps moves from starting until it expires, and checkpoints from
// both sides of a move make a manifest only if one of them serves the keyspace.
func backupCoverage(w *world) {
	w.found(overlapping())
	k := w.truth.spaces[0]
	w.command(&directory.ChangeOperators{Threshold: 1})
	w.order(control.EncodeOp(0, &control.Backup{HoldMillis: 1 << 40}))
	w.require(w.submit(w.propose(&directory.MoveKeyspace{Keyspace: k.name})) != "", "backup: a move started during the hold")
	save := func() (m directory.Manifest) {
		w.sleep(directory.MaxHold)
		for r := range w.nodes[1].core.Replicas {
			m = append(m, directory.Saved{Group: r.Group, Ranges: r.Host.Plane().State().Served(), Certificate: r.Host.Plane().Checkpoint(0).Certificate})
		}
		w.check(m.Check())
		return m
	}
	before := save()
	w.move(k, 0)
	after := save()
	w.require(directory.Manifest{before[0], after[1]}.Check() != nil, "backup: a manifest lacks a keyspace")
	w.require(directory.Manifest{after[0], before[1]}.Check() != nil, "backup: a manifest has a keyspace twice")
}

// lossSteps are the steps of a move at which its source, its target or both lose their quorum.
var lossSteps = []string{"source sealed", "target page", "target open", "target receiving", "directory moved", "source cleaning"}

// moveToLossStep starts a move and waits for the seed's step, which may precede the command's reply.
func (w *world) moveToLossStep(k *keyspace, target uint64) {
	step := w.aimOf(lossSteps)
	count := w.Coverage[step]
	w.move(k, target)
	w.await(step, func() bool { return w.Coverage[step] > count })
}

// lostGroup recovers groups during a move. Two of four logs survive, so no write may be lost.
func lostGroup(w *world) { w.refoundAll(w.loseDuringMove()) }

// refoundAll replaces lost groups as the offline command does.
func (w *world) refoundAll(lost []uint64) {
	for _, id := range lost {
		w.command(&directory.Condemn{Group: id})
	}
	w.configure("max-txn-ops", "100")
	for _, id := range lost {
		w.refound(w.truth.dir.Groups[id])
	}
	w.settle()
}

// loseDuringMove destroys two members each of a move's source, its target or both, and
// returns those groups, the target first.
func (w *world) loseDuringMove() (lost []uint64) {
	s := apart()
	s.skew = pick[millis](w, 0, 300)
	w.found(s)
	k := w.truth.spaces[0]
	w.user(k).watch()
	w.user(k).do(increment, longRow, mixed, mixed)
	w.user(k).run(increment, 20, 30)
	w.moveToLossStep(k, 2)
	lost = [][]uint64{{1}, {2}, {2, 1}}[w.seed/uint64(len(lossSteps))%3]
	for _, id := range lost {
		for _, seat := range w.random.Perm(4)[:2] {
			w.destroy(4*int(id) + seat)
		}
	}
	return lost
}

// rebuildSteps are those of a recovery at which nodes crash.
var rebuildSteps = []string{"no step", "recovery approved", "export asked", "export answered", "state answered", "group rebuilt"}

// rebuiltGroups is lostGroup with one command, after which the nodes do the rest. They crash at
// one step of that. In some runs a survivor forges its state, and a new member its result.
func rebuiltGroups(w *world) { w.rebuildAll(w.loseDuringMove()) }

func (w *world) rebuildAll(lost []uint64) {
	x := &directory.Recover{}
	for _, id := range slices.Sorted(slices.Values(lost)) {
		terms := directory.Replacement{Group: id}
		for _, member := range w.truth.dir.Groups[id].Seats.Nodes {
			if w.nodes[member].gone {
				x.Destroyed = append(x.Destroyed, member)
			} else {
				terms.Survivors = append(terms.Survivors, member)
			}
		}
		terms.Members = append([]int{0, 1}, terms.Survivors...)
		x.Groups = append(x.Groups, terms)
	}
	undeclared := &directory.Recover{Groups: x.Groups}
	w.require(w.submit(w.propose(undeclared)) != "", "I12: a group is rebuilt although two members and a liar could go on")
	w.rebuilds.crashAt = pick(w, rebuildSteps...)
	if w.oneIn(2) {
		w.rebuilds.forger = w.nodes[x.Groups[0].Survivors[w.random.IntN(2)]]
	}
	w.command(x)
	w.rebuilds.reach("recovery approved", w.nodes[pick(w, x.Groups[0].Members...)])
	if w.oneIn(3) { // the members start again, with the new policy
		w.sleep(w.between(0, 100))
		w.configure("max-txn-ops", "100")
	}
	w.await("the successors", func() bool { return len(w.truth.dir.Recoveries) == 0 && !w.truth.dir.Recovering() })
	w.settle()
}

// rebuiltCluster destroys two members of every group, group 0 included, at one step of a move,
// and divides the hash space as `tagma recover quorum` does. Two of four logs survive, so each
// keyspace must come out once, with its newest rows. The old cluster then resumes.
func rebuiltCluster(w *world) {
	w.found(apart())
	k, target := w.truth.spaces[0], pick[uint64](w, 0, 2)
	w.user(k).do(increment, longRow, mixed, mixed)
	w.user(k).run(increment, 20, 30)
	w.moveToLossStep(k, target)
	w.sleep(w.between(0, 10))
	for id := range w.nodes {
		w.hold(id)
	}
	merged, states := map[uint64]*host.Remains{}, []*group.State{}
	for _, g := range w.truth.dir.LiveGroups() {
		merged[g.ID] = w.mergeLogs(g, w.random.Perm(4)[:2])
		states = append(states, merged[g.ID].Plane().State())
	}
	root, owners := merged[0].Plane(), map[*keyspace]int{}
	var covered directory.Ranges
	for _, share := range group.Divide(root.State().Directory(root.Env()), states) {
		w.require(len(share.Missing) == 0, "I12: no state has some ranges of group %d", share.Group)
		covered = append(covered, share.Ranges...)
		base, err := share.Base(func(id uint64) (*group.State, *group.Env, error) {
			return merged[id].Plane().State(), merged[id].Plane().Env(), nil
		})
		w.check(err)
		rows := base.Rows
		if share.AsIs {
			rows = func(yield func(key, value []byte) bool) { merged[share.Group].Plane().Env().All.Scan(nil, nil, yield) }
			w.Coverage["states kept"]++
		}
		w.checkShare(share, rows, owners)
	}
	w.require(covered.Size() == directory.Space && covered.Union(nil).Size() == directory.Space, "I12: the shares do not cover each position once")
	w.require(owners[k] == 1, "I12: %d shares have the rows of %s", owners[k], k.name)
}

// mergeLogs returns the newest state that some seats of a stopped group prove.
func (w *world) mergeLogs(g *directory.Group, seats []int) *host.Remains {
	var survivors []*host.Remains
	for _, seat := range seats {
		n := w.nodes[g.Seats.Nodes[seat]]
		log, err := multihost.ReadLog(n.log.replay)
		w.check(err)
		survivors = append(survivors, w.openRemains(host.Options{Store: n.stores[g.ID].Crash(w.random.IntN), Machine: w.reference(), Sessions: w.sessions}, g.Origin, g.ID, log[g.ID]))
	}
	newest := slices.MaxFunc(survivors, func(a, b *host.Remains) int { return cmp.Compare(a.Executed(), b.Executed()) })
	w.check(newest.Complete(survivors))
	w.require(int(newest.Executed()) >= len(w.truth.ledger(g.ID).slots), "I1: two logs of group %d lack an executed slot", g.ID)
	return newest
}

// checkShare requires that a share has rows only in its ranges, and counts it as the owner of
// their keyspaces. Each must have the revision that any replica has reached.
func (w *world) checkShare(share group.Share, rows iter.Seq2[[]byte, []byte], owners map[*keyspace]int) {
	copies := map[*keyspace]*storage.MemRows{}
	for key, value := range rows {
		position, moves := group.RowPosition(key)
		w.require(!moves || share.Ranges.Has(position), "I12: group %d starts with rows outside its ranges", share.Group)
		if hash := wire.Digest(key); moves && hash != dueHash && key[keyHead-1] == partMachine {
			k := w.truth.space(hash)
			if copies[k] == nil {
				copies[k] = storage.NewMemRows()
			}
			copies[k].Set(key[keyHead:], value)
		}
	}
	for _, k := range w.truth.spaces {
		if rows := copies[k]; rows != nil {
			owners[k]++
			w.require(w.reference().Version(rows) >= k.revision(), "I12: the recovered rows of %s lack a write", k.name)
		}
	}
}

// export is multihost.Options.Fenced. It needs space on the disk.
func (n *node) export(group uint64, fence directory.Signature) error {
	if n.full {
		return storage.ErrFull
	}
	n.fences[group] = fence
	n.w.Coverage["fences exported"]++
	return nil
}

// refound does what the recovery command does, after the survivors have lost their directories.
func (w *world) refound(g *directory.Group) {
	x := &directory.Refound{Group: g.ID, Successor: g.Successor, Nodes: []int{0, 1}}
	var survivors []*host.Remains
	for _, id := range g.Seats.Nodes {
		n := w.nodes[id]
		if n.gone {
			x.Destroyed = append(x.Destroyed, id)
			continue
		}
		w.await("a fence", func() bool { return n.fences[g.ID].Bytes != nil })
		x.Nodes, x.Fences, n.saved = append(x.Nodes, id), append(x.Fences, n.fences[g.ID]), nil
		w.hold(id)
		w.release()
		w.require(n.core.Replica(g.ID) == nil, "I16: node %d is back in a group that it has fenced", id)
		log, err := multihost.ReadLog(n.log.replay)
		w.check(err)
		copied := &replica{MemRows: n.stores[g.ID].Crash(w.random.IntN), n: n, id: g.ID}
		survivors = append(survivors, w.openRemains(copied.Options(), g.Origin, g.ID, log[g.ID]))
	}
	newest := slices.MaxFunc(survivors, func(a, b *host.Remains) int { return cmp.Compare(a.Executed(), b.Executed()) })
	w.check(newest.Complete(survivors))
	w.sleep(5 * second) // the other group of the move settles
	g = w.truth.dir.Groups[g.ID]

	base := group.NewBase(g, newest.Plane().State(), newest.Plane().Env())
	w.require(len(base.Missing) == 0, "I12: the survivors of group %d lack some of its ranges", g.ID)
	seed := storage.NewMemRows()
	state := w.openRemains(host.Options{Store: seed}, g.Origin, g.Successor, multihost.History{})
	w.check(state.Plane().Fill(base, w.truth.dir.Policy, false))
	sealed, errSeal := state.Seal()
	_, errFlush := seed.Flush()
	w.check(cmp.Or(errSeal, errFlush))
	x.Base, x.Ranges, x.Opened = sealed, base.Ranges, base.Opened
	w.truth.ledger(g.Successor).succeed(w.truth.ledger(g.ID), state.Plane().Env())
	w.nodes[pick(w, x.Nodes...)].seeds[g.Successor] = seed

	unfenced, greedy := *x, *x
	unfenced.Destroyed, greedy.Ranges = nil, directory.Everything()
	w.require(w.submit(w.propose(&unfenced)) != "", "I12: a group was replaced although two members and a liar could go on")
	w.require(w.submit(w.propose(&greedy)) != "", "I12: a group was founded with the ranges of others")
	w.command(x)
}

func (w *world) openRemains(o host.Options, origin directory.Origin, id uint64, log multihost.History) *host.Remains {
	o.Config, o.First = origin.Epoch(w.first.Config, id).Config, origin.Members
	o.Founding, o.Protocol, o.Verifier = w.founding, origin.FirstProtocol(w.version, id), idealsig.Verifier{}
	r, err := host.OpenRemains(o, host.Recovery{Records: log.Replay, Next: 1, Boot: 1})
	w.check(err)
	return r
}

// succeed starts a ledger from a recovered state, which must have the old group's newest rows.
func (l *ledger) succeed(old *ledger, e *group.Env) {
	var writes wire.Writer
	e.All.Scan(nil, nil, func(key, value []byte) bool {
		writes.U8(uint8(engine.Set))
		writes.Bytes(key)
		writes.Bytes(value)
		return true
	})
	l.apply(writes.B)
	old.states = append(old.states, l.state()) // which serves nothing
	l.slots, l.states, l.time, l.opened = make([][]byte, e.Seq), slices.Repeat([]*group.State{l.load()}, int(e.Seq)+1), e.Time, old.opened
	for _, k := range l.w.truth.spaces {
		if _, served := l.state().Serves(k.name); served {
			l.w.require(k.owner == nil || k.owner == old, "I12: two groups serve %s", k.name)
			l.w.require(maps.Equal(l.rows[k], old.rows[k]), "I12: the recovered rows of %s differ", k.name)
			k.owner = l
			k.followVersion(l)
		}
	}
	clear(old.rows)
}
