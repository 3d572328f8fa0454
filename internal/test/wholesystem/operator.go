package wholesystem

import (
	"context"
	"crypto/ed25519"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/governance"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// operator makes the plan's changes, one after the other.
type operator struct {
	*run
	options client.Options // with the operator's key
	conn    *admin.Conn
}

func (r *run) newOperator() *operator {
	o := &operator{run: r, options: r.cluster.Options}
	o.options.Key, o.options.Timeout = r.cluster.Key("operator"), 10*time.Second
	o.conn = testcluster.Admin(r.t, o.options)
	return o
}

func (o *operator) work(ctx context.Context, healed time.Time) error {
	for _, c := range o.changes {
		dice := o.dice(c.name + " how")
		async.Sleep(ctx, between(dice, 0, o.length/time.Duration(len(o.changes)+1)))
		o.history.Info("change begins", "name", c.name)
		changing, cancel := context.WithTimeout(ctx, max(time.Until(healed), 0)+patience)
		err := c.do(o, changing, dice)
		if cancel(); err != nil {
			o.note(c.name, err) // it may be a violation of its own
			return model.WayBack.Violated("the change %s has not finished: %v", c.name, err)
		}
		o.history.Info("change is complete", "name", c.name)
	}
	return nil
}

// insist repeats try until it succeeds, finds a violation, or ctx ends.
func (o *operator) insist(ctx context.Context, try func() error) (err error) {
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		if err = try(); err == nil {
			return nil
		}
		if o.note("operator", err); !async.Sleep(ctx, pause) {
			return err
		}
	}
}

// submit has the directory accept a command. It repeats one proposal, which runs at most once.
func (o *operator) submit(ctx context.Context, command directory.Command) error {
	o.history.Info("command", "is", command.String())
	var p *directory.Proposal
	return o.insist(ctx, func() error {
		s, err := o.conn.Directory(ctx)
		if err == nil && p == nil {
			p, err = o.conn.Approve(s, command, files.PrivateKey(o.options.Key))
		}
		if err != nil || s.Head.LastCommand == p.Digest() {
			return err
		}
		return o.conn.Submit(ctx, p)
	})
}

// await waits until an accepted command has taken full effect.
func (o *operator) await(ctx context.Context, command directory.Command) error {
	return governance.Wait(ctx, o.conn, command, func(*directory.Snapshot, string) {})
}

func (o *operator) execute(ctx context.Context, command directory.Command) error {
	if err := o.submit(ctx, command); err != nil {
		return err
	}
	return o.await(ctx, command)
}

// newNode lays out the directory of a node with a new key, on a new host.
func (o *operator) newNode(id int) (*machine, directory.Identity) {
	key := o.newKey()
	dir, h := filepath.Join(o.cluster.Dir, o.apps.Unique("node-new-")), o.cluster.network.NewHost()
	h.Own(key)
	o.must(node.Create(dir, o.cluster.Genesis, id, key))
	o.must(o.conn.SaveHistory(dir))
	return o.newMachine(dir, h), directory.Identity{Node: placement.Node{Key: auth.NewSigner(key).Public(), Address: h.Address(), Zone: o.zoneOf(id)}}
}

// replaceNode gives a node's seats to a new machine. If the groups can afford it, the old one may be lost first.
func (o *operator) replaceNode(ctx context.Context, dice *rand.Rand) error {
	id := dice.IntN(o.nodes)
	old := o.cluster.all()[id]
	old.retired.Store(true)
	if lost := dice.IntN(2) == 0; lost && (o.liar < 0 || o.liar == id) {
		o.history.Info("lost for good", "node", old)
		o.cluster.network.Impair(old.host, nil, cut)
	}
	return o.install(ctx, id)
}

// install puts an empty node in the place of another.
func (o *operator) install(ctx context.Context, id int) error {
	m, identity := o.newNode(id)
	o.cluster.install(id, m)
	return o.execute(ctx, &directory.ReplaceNode{ID: id, With: identity})
}

// addNodes adds so many nodes, and one more if there is a liar, which stops counting once it is convicted.
func (o *operator) addNodes(ctx context.Context, count int) error {
	if o.liar >= 0 {
		count++
	}
	add := &directory.AddNodes{Eligible: true}
	for range count {
		m, identity := o.newNode(-1)
		o.cluster.install(len(o.cluster.all()), m)
		add.Nodes = append(add.Nodes, identity)
	}
	if count == 0 {
		return nil
	}
	return o.execute(ctx, add)
}

// addAndDrain has a node's replicas move to the others, one of which is new.
func (o *operator) addAndDrain(ctx context.Context, dice *rand.Rand) error {
	if err := o.addNodes(ctx, 1); err != nil {
		return err
	}
	return o.execute(ctx, &directory.SetNodeState{Nodes: []int{dice.IntN(o.nodes)}, State: directory.Draining})
}

// moveKeyspace moves the shop from the first group to the last.
func (o *operator) moveKeyspace(ctx context.Context, _ *rand.Rand) error {
	return o.execute(ctx, &directory.MoveKeyspace{Keyspace: []byte(o.apps.Shop.Name), Target: uint64(o.groups - 1)})
}

// resize gives every group one more member.
func (o *operator) resize(ctx context.Context, _ *rand.Rand) error {
	if err := o.addNodes(ctx, 0); err != nil {
		return err
	}
	return o.execute(ctx, &directory.Resize{Size: groupSize + 1})
}

// addAndRevokeClient requires that a key works once it is added, and no longer once its revocation is complete.
func (o *operator) addAndRevokeClient(ctx context.Context, _ *rand.Rand) error {
	options := o.options
	options.Key, options.Keyspace = o.newKey(), o.keyspaceIn(1, "guest")
	guest := directory.Client{Key: auth.NewSigner(options.Key).Public(), Name: "guest", Rights: directory.Write, Keyspaces: []string{"guest*"}}
	if err := o.execute(ctx, &directory.PutClient{Client: guest}); err != nil {
		return err
	}
	c := o.connect(options)
	put := func() error { _, _, err := c.Put(ctx, kv.Put{Key: []byte("key")}); return err }
	if err := o.insist(ctx, put); err != nil {
		return err
	}
	if err := o.execute(ctx, &directory.RevokeClient{Key: guest.Key, Name: guest.Name}); err != nil {
		return err
	}
	if put() == nil {
		return model.Revocation.Violated("a revoked key has written")
	}
	return nil
}

func (o *operator) newKey() ed25519.PrivateKey {
	_, key, err := ed25519.GenerateKey(nil)
	o.must(err)
	return key
}

// inspect requires that no correct node is accused [I6], and fails while one is behind.
func (o *operator) inspect(ctx context.Context) error {
	s, err := o.conn.Directory(ctx)
	if err != nil {
		return err
	}
	for _, x := range s.Convictions() {
		if !o.isLiar(x.Key) {
			return model.Outcomes.Violated("node %d, which is correct, is convicted of %v", x.Node, x.Charge)
		}
	}
	for _, g := range s.LiveGroups() {
		if err := o.checkEvidence(ctx, g); err != nil {
			return err
		}
	}
	for id, m := range o.cluster.all() {
		if m.lie != "" {
			continue
		}
		if behind := o.conn.CatchingUp(ctx, s, id); behind != "" {
			return errors.New(behind)
		}
	}
	return o.checkSuspects()
}

func (o *operator) checkEvidence(ctx context.Context, g *directory.Group) error {
	probing, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	exhibits, roster := o.conn.Evidence(ctx, g, o.conn.Group(g.ID).Probe(probing))
	for _, x := range exhibits {
		if x.Proven() && !o.isLiar(roster.Config.At(x.Item.Frames[0].Epoch).Members[x.Culprit]) {
			return model.Outcomes.Violated("group %d has proof that its seat %d, which is correct, is guilty of %v", g.ID, x.Culprit, x.Charge)
		}
	}
	return nil
}

func (o *operator) isLiar(key auth.PublicKey) bool {
	return o.liar >= 0 && o.cluster.Genesis.Nodes[o.liar].Key == key.String()
}
