package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/kv"
)

// taint returns the suspect, which counts as faulty from now on.
func (t *turn) taint() *node {
	t.site.tainted.Store(true)
	return t.site.suspect
}

// bystander returns a keyspace that no action touches.
func (t *turn) bystander() string { return bystanderName(t.random.IntN(bystanders)) }

const bystanders = 8

func bystanderName(n int) string { return fmt.Sprint("bystander", n) }

// victims are the nodes that the present faults hit. There are no more of them than a group can lose.
type victims struct {
	mu    sync.Mutex
	nodes []*node // one for each fault, so a node can occur twice
	truce bool    // no fault begins
}

// claim returns the first of some nodes that keeps the victims within a limit, or nil.
func (v *victims) claim(nodes []*node, limit int) *node {
	v.mu.Lock()
	defer v.mu.Unlock()
	hit := map[*node]bool{}
	for _, n := range v.nodes {
		hit[n] = true
	}
	i := slices.IndexFunc(nodes, func(n *node) bool { return hit[n] || len(hit) < limit })
	if i < 0 || v.truce {
		return nil
	}
	v.nodes = append(v.nodes, nodes[i])
	return nodes[i]
}

func (v *victims) release(n *node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	i := slices.Index(v.nodes, n)
	v.nodes = slices.Delete(v.nodes, i, i+1)
}

// setTruce keeps further faults from beginning, or lets them, and reports whether no node has one.
func (v *victims) setTruce(on bool) (calm bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.truce = on
	return len(v.nodes) == 0
}

func (v *victims) has(n *node) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Contains(v.nodes, n)
}

// strike applies a fault to one of some nodes, once the groups can lose it beside those that have a fault.
func (t *turn) strike(ctx context.Context, nodes []*node, apply func(*node) error) error {
	t.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	t.meet() // first, because a companion may need another victim
	limit := t.groupSize().Outages()
	n := t.site.victims.claim(nodes, limit)
	for ; n == nil; n = t.site.victims.claim(nodes, limit) {
		if !async.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
	defer t.site.victims.release(n)
	defer t.start()()
	return apply(n)
}

// hold keeps up a fault of some nodes for a few seconds, and until healthy groups have served a put and a transaction.
func (t *turn) hold(ctx context.Context, affected ...*node) error {
	t.log.Printf("%s: nodes %v", t.name, affected)
	t.linger(ctx)
	keyspaces := slices.Compact([]string{t.bystander(), t.bystander()})
	return t.Patience.Require(ctx, model.Bystanders, "writing to healthy groups", func() (err error) {
		var parts []client.Part
		put := kv.Put{Key: []byte(t.unique("probe"))} // which no earlier transaction has locked
		for _, name := range keyspaces {
			if t.site.full.Load() || !t.mustServe(ctx, name, affected) {
				continue
			}
			if err := t.probe(ctx, name, string(put.Key)); err != nil {
				return fmt.Errorf("a put to %s: %w", name, err)
			}
			parts = append(parts, t.client.Keyspace(name).Part(kv.Txn{Then: []kv.Op{put}}))
		}
		if len(parts) > 1 && !t.runsQueue() {
			_, err = t.client.Transact(ctx, parts...)
		}
		return err
	})
}

// probe writes something that no checker follows.
func (r *run) probe(ctx context.Context, keyspace, key string) (err error) {
	if c := r.client.Keyspace(keyspace); r.runsQueue() {
		_, err = queue.Put.Call(ctx, c, queue.PutRequest{Payload: key})
	} else {
		_, _, err = c.Put(ctx, kv.Put{Key: []byte(key)})
	}
	return err
}

// mustServe reports whether the faults leave a keyspace's group its quorum.
func (t *turn) mustServe(ctx context.Context, keyspace string, affected []*node) bool {
	bad := slices.DeleteFunc(t.site.all(), func(n *node) bool {
		return !n.faulty() && !n.lost.Load() && !slices.Contains(affected, n) && !t.site.victims.has(n)
	})
	if recovered := t.site.recovered.Load(); recovered || len(bad) <= t.groupSize().Outages() {
		return !recovered
	}
	home, err := query[home](ctx, t, "keyspace", "describe", keyspace, "--timeout", "2s")
	bad = slices.DeleteFunc(bad, func(n *node) bool { return !slices.Contains(home.Nodes, n.ID) })
	return err == nil && home.Move == nil && len(bad) <= quorum.Size(len(home.Nodes)).Outages()
}

func (t *turn) kill(ctx context.Context) error {
	return t.strike(ctx, t.site.all(), func(n *node) error {
		return n.restart(func() error { return t.hold(ctx, n) })
	})
}

func (t *turn) pause(ctx context.Context) error {
	return t.strike(ctx, t.site.all(), func(n *node) error {
		return n.whileUp(func() error { return n.WhilePaused(func() error { return t.hold(ctx, n) }) })
	})
}

// hoard exhausts a node's file descriptors. The node must keep running.
func (t *turn) hoard(ctx context.Context) error {
	key, err := client.ReadKey(t.path(appDir, client.KeyFile))
	if err != nil {
		return err
	}
	return t.strike(ctx, t.site.all(), func(n *node) error {
		return n.whileUp(func() error { return n.WhileHoarded(key, func() error { return t.hold(ctx, n) }) })
	})
}

// whileUp applies a fault to the node's process, which nobody may stop meanwhile.
func (n *node) whileUp(fault func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.Up() {
		return os.ErrProcessDone
	}
	defer n.disturb()()
	return fault()
}

// disturb records that a running node is out of service until its result is called.
func (n *node) disturb() (end func()) {
	n.upSince.Store(0)
	return func() { n.upSince.Store(int64(model.Now())) }
}

// cut keeps some nodes from hearing one, which still hears them.
func (t *turn) cut(ctx context.Context) error {
	linked := t.site.founders()
	return t.strike(ctx, t.site.all()[:linked], func(n *node) error {
		defer t.site.cluster.Silence(n.ID, t.random.Perm(linked)[:2+t.random.IntN(linked-1)])() // it has no link to itself
		defer n.disturb()()
		return t.hold(ctx, n)
	})
}

// congest delays and limits all links of one node.
func (t *turn) congest(ctx context.Context) error {
	defer t.start()()
	defer t.site.cluster.Congest(t.random.IntN(t.site.founders()))()
	return t.hold(ctx)
}

// firewall hides some nodes from clients and operators, but not from the other nodes.
func (t *turn) firewall(ctx context.Context) error {
	defer t.start()()
	var hidden []*node
	ids := t.random.Perm(t.site.founders())[:t.groupSize().Outages()+1+t.random.IntN(2)]
	defer t.site.cluster.Hide(ids)()
	for _, id := range ids {
		hidden = append(hidden, t.site.all()[id])
	}
	t.linger(ctx)
	err := t.hold(ctx, hidden...)
	t.site.recovering.Lock() // a firewall stays while an operator looks into the outage
	defer t.site.recovering.Unlock()
	return err
}

func (t *turn) lie(ctx context.Context) error {
	return t.strike(ctx, []*node{t.taint()}, func(n *node) error {
		if err := n.restart(nil, "--byzantine", pick(t.random, "lie", "lie", "equivocate", "corrupt", "mute")); err != nil {
			return err
		}
		err := t.hold(ctx, n)
		if t.random.IntN(2) == 0 { // otherwise the operator interrupts the removal
			err = errors.Join(err, t.awaitRemovals(ctx))
		}
		return errors.Join(err, n.restart(nil), t.endConvictions(ctx))
	})
}

// fillDisk leaves all nodes too little space for writes. Reads must go on, except of data whose
// restore had begun before.
func (t *turn) fillDisk(ctx context.Context) error {
	defer t.start()()
	t.site.filled.Store(true)
	t.site.full.Store(true)
	defer t.site.full.Store(false)
	if err := t.disk.Fill(inject.FullBytes); err != nil {
		return err
	}
	t.log.Printf("%s: begins", t.name)
	err := t.await(ctx, "a refusal", func() bool {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return errors.Is(t.apps.Shop.Write(ctx, t.apps.Shop.RandomKey(), t.unique("v")), client.ErrNoSpace)
	})
	readable := slices.DeleteFunc(t.apps.Datasets(), func(d *apps.Dataset) bool { return err != nil || d.Ledger.RolledBack(model.Now()) })
	if err == nil {
		err = t.moveOntoFullDisks(ctx)
	}
	t.linger(ctx)
	for _, d := range readable {
		err = errors.Join(err, t.Patience.Require(ctx, model.Bystanders, "reading from full disks", func() error {
			if t.site.recovered.Load() || len(t.site.stopped()) > 0 {
				return nil
			}
			return d.Scan(ctx, d)
		}))
	}
	err = errors.Join(err, t.disk.Enlarge())
	for _, n := range t.site.stopped() {
		err = errors.Join(err, n.restart(nil))
	}
	return err
}

func (s *site) stopped() []*node {
	return slices.DeleteFunc(s.all(), func(n *node) bool {
		_, exited := n.exited()
		return !exited
	})
}

// damage changes the suspect's directory while it is stopped.
func (t *turn) damage(ctx context.Context, change func(dir string) error) error {
	return t.strike(ctx, []*node{t.taint()}, func(n *node) error {
		if err := n.restart(func() error { return change(n.Dir) }); err != nil {
			return err
		}
		return t.hold(ctx, n)
	})
}

func (t *turn) wipe(ctx context.Context) error { return t.damage(ctx, testbed.EraseData) }

// revertDisk starts the suspect from a copy of its directory that is a few seconds old.
func (t *turn) revertDisk(ctx context.Context) error {
	n, stale := t.taint(), t.path(clustersDir, t.unique("stale"))
	if err := n.restart(func() error { return copyDir(stale, n.Dir) }); err != nil {
		return err
	}
	async.Sleep(ctx, 3*time.Second)
	return t.damage(ctx, func(dir string) error {
		n.reverted.Store(true)
		return cmp.Or(os.RemoveAll(dir), os.Rename(stale, dir))
	})
}

// loseQuorum takes one or two nodes more away than a group can lose, among them the suspect, until the
// operator has recovered their groups. Either their hosts lose the data, or they vanish and return afterwards.
func (t *turn) loseQuorum(ctx context.Context) error {
	defer t.start()()
	lost := append(t.site.others(t.random)[:t.groupSize().Outages()+pick(t.random, 0, 0, 0, 1)], t.site.suspect)
	erased := t.random.IntN(3) == 0
	for _, n := range lost {
		if err := n.restart(func() error {
			n.lost.Store(true)
			if erased {
				return testbed.EraseData(n.Dir)
			}
			return os.Rename(n.Dir, n.awayDir())
		}); err != nil {
			return err
		}
	}
	t.note("audit", t.hold(ctx, lost...))
	err := t.Patience.Require(ctx, model.WayBack, "the recovery of lost groups", func() error { return t.as(entryRecover).recoverGroups(ctx) })
	if erased || ctx.Err() != nil {
		return err
	}
	for _, n := range lost {
		err = errors.Join(err, n.restart(func() error {
			n.lost.Store(false)
			return os.Rename(n.awayDir(), n.Dir) // it fails if the node has been replaced
		}))
	}
	async.Sleep(ctx, 4*time.Second) // for the nodes to be noticed; the end of the run has another audit
	return errors.Join(err, t.auditNodes(ctx))
}

// awayDir holds the node's directory while its host is out of the operator's reach.
func (n *node) awayDir() string { return n.site.run.path(n.site.dir + "-away-" + n.String()) }
