package route_test

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// publisher is a group 0 that certifies routes without running.
type publisher struct {
	*directory.Directory
	t        *testing.T
	keeper   *directorytest.Group
	founding *directory.Founding
	source   *directory.Copy
}

func newPublisher(t *testing.T) (*publisher, *route.Table) {
	p := &publisher{Directory: directory.Edit(directory.Memory{}, 1), t: t, keeper: directorytest.NewGroup(wire.Digest{1}, 0)}
	p.founding = &directory.Founding{Threshold: 1, Policy: directory.Policy{Number: 1, Settings: directory.DefaultSettings()},
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Everything()}}}
	for id := range spareNode + 1 {
		p.founding.Nodes = append(p.founding.Nodes, directory.Identity{Node: placement.Node{Key: directorytest.Signer(id).Public()}})
	}
	p.Found(p.founding, p.founding.FirstEpoch(), nil)
	p.source = directory.NewCopy(p.founding, p.keeper.Epoch, auth.Ed25519{})
	return p, route.NewTable(p.source, auth.Ed25519{})
}

// route certifies the changes, and proves the policy, both groups and the spare node.
func (p *publisher) route() *control.Route {
	stamp, rows := p.Commit()
	r := &control.Route{Closings: directory.Closings{List: p.keeper.Epoch.Chain}, Certificate: p.keeper.Certify(stamp)}
	check(p.t, p.source.Apply(&directory.Update{Closings: r.Closings, Rows: rows, Certificate: r.Certificate}))
	for _, key := range []string{directory.PolicyRow, directory.GroupRow(0), directory.GroupRow(1), directory.NodeRow(spareNode)} {
		r.Rows = append(r.Rows, p.source.Prove(key))
	}
	return r
}

func learn(table *route.Table, r *control.Route) error {
	_, err := table.Learn(r)
	return err
}

func TestTableRefusesFalseRoutes(t *testing.T) {
	for name, forge := range map[string]func(*control.Route){
		"other signers": func(r *control.Route) {
			r.Certificate = directorytest.NewGroup(wire.Digest{1}, 100).Certify(r.Certificate.Summary().Directory)
		},
		"another row": func(r *control.Route) { r.Rows[0].Row.Value = codec.Encode(&directory.Policy{Number: 9}) },
	} {
		p, table := newPublisher(t)
		r, generation := p.route(), table.Generation()
		if forge(r); learn(table, r) == nil || table.Load(r) == nil || table.Generation() != generation {
			t.Errorf("I13: %s: accepted", name)
		}
	}
}

func TestTableNeverGoesBack(t *testing.T) {
	p, table := newPublisher(t)
	old, first, address := p.route(), p.keeper.Epoch, "moved:1"
	spare := p.Node(spareNode).Identity
	spare.Address = address
	check(t, p.Run(&directory.ReplaceNode{ID: spareNode, With: spare}))
	check(t, p.Run(&directory.Configure{Name: "max-txn-ops", Value: "7"}))
	check(t, p.Run(&directory.MoveKeyspace{Keyspace: []byte("k"), Target: 0}))
	p.Report(0, directory.Status{Number: 2, Move: 1, Phase: directory.Open})
	p.keeper.Replace(0, directorytest.Signer(100))
	check(t, learn(table, p.route()))
	table.Adopt(p.source.Snapshot, first)
	check(t, learn(table, old))
	n, _ := table.Node(spareNode)
	if owner := table.Path([]byte("k")).Group(); owner.Config.Group != 0 || owner.Config.Epoch != 1 || table.Policy().Number != 2 || n.Address != address {
		t.Errorf("owner %d in epoch %d, policy %d, address %q", owner.Config.Group, owner.Config.Epoch, table.Policy().Number, n.Address)
	}
}

func TestTableTrustsTheNewestClaim(t *testing.T) {
	for _, newer := range []int{0, 1} {
		table, first := newTable(t)
		s, claimant := *first.Snapshot, *first.Groups[newer]
		claimant.Ranges, s.Version, s.Groups = directory.Everything(), 1, []*directory.Group{&claimant}
		table.Adopt(&s, first.Epoch)
		if got := table.Path([]byte(keyspaceIn(uint64(1-newer), "k"))).Group().Config.Group; got != claimant.ID {
			t.Errorf("group %d has the newest claim, and the path leads to %d", newer, got)
		}
	}
}

func TestTableKeepsTheNewestEpoch(t *testing.T) {
	table, first := newTable(t)
	inEpoch := func(version, epoch uint64) *directory.Snapshot {
		s := *first.Snapshot
		s.Version, s.Groups = version, nil
		for _, old := range first.Groups {
			g, members := *old, *old.Seats.Members
			members.Epoch, g.Seats.Members = epoch, &members
			s.Groups = append(s.Groups, &g)
		}
		return &s
	}
	table.Adopt(inEpoch(1, 3), first.Epoch)
	table.Adopt(inEpoch(2, 2), first.Epoch)
	if zero, one := table.Group(0).Config.Epoch, table.Group(1).Config.Epoch; zero != 0 || one != 3 {
		t.Errorf("group 0 is in epoch %d without a chain, and group 1 in epoch %d", zero, one)
	}
}

func TestPathSwitchesOnlyWithinAnOpenMove(t *testing.T) {
	for name, x := range map[string]struct {
		edit func(*directory.Move)
		want uint64
	}{
		"copying":      {func(*directory.Move) {}, 1},
		"cancelled":    {func(m *directory.Move) { m.Stage = directory.Cancelled }, 0},
		"other ranges": {func(m *directory.Move) { m.Ranges = directory.Ranges{{Hi: 1}} }, 0},
	} {
		table, first := newTable(t)
		s := moving(first, 1, directory.Copying)
		x.edit(&s.Groups[0].Orders.Move)
		table.Adopt(s, first.Epoch)
		path := table.Path([]byte(keyspaceIn(0, "k")))
		if refuse(path, 0, control.Refusal{Reason: control.NotServed}, 0, 1); path.Group().Config.Group != x.want {
			t.Errorf("%s: the path leads to group %d", name, path.Group().Config.Group)
		}
	}
}

// refuse has some nodes refuse, and reports whether the path acts on that.
func refuse(path *route.Path, group uint64, r control.Refusal, nodes ...int) (resent bool) {
	for _, id := range nodes {
		path.Refused(public(id), group, &r)
	}
	return path.Step(1, route.Situation{}).Resend || path.Step(50, route.Situation{}).Resend
}

func TestPathCountsOnlyItsOwnRefusals(t *testing.T) {
	own := []byte(keyspaceIn(0, "k"))
	for name, x := range map[string]struct {
		keyspace, named []byte
		group           uint64
		nodes           []int
		counts          bool
	}{
		"f+1 members":                   {own, own, 0, []int{0, 1}, true},
		"one member":                    {own, own, 0, []int{0, 0}, false},
		"strangers":                     {own, own, 0, []int{0, 4, 5}, false},
		"another keyspace":              {own, []byte("other"), 0, []int{0, 1}, false},
		"another group":                 {own, nil, 1, []int{0, 1}, false},
		"another group's control plane": {pbft.ClusterKeyspace, pbft.ClusterKeyspace, 1, []int{0, 1}, false},
	} {
		table, _ := newTable(t)
		if refuse(table.Path(x.keyspace), x.group, control.Refusal{Reason: control.NotServed, Keyspace: x.named}, x.nodes...) != x.counts {
			t.Errorf("%s: want the refusals to count: %t", name, x.counts)
		}
	}
	table, first := newTable(t)
	path := table.Path(own)
	if path.Refused(public(4), 0, &control.Refusal{Reason: control.Throttled}); path.Step(1, route.Situation{}).Refresh != nil {
		t.Error("a stranger has caused a request for the route")
	}
	table.Adopt(moving(first, 1, directory.Copying), first.Epoch)
	if refuse(path, 0, control.Refusal{Reason: control.Denied}, 0, 1); path.Group().Config.Group != 0 {
		t.Error("a denial has sent the path to the target of a move")
	}
}

func TestCoordinatorPassesOnNoReadsOrForeignAnswers(t *testing.T) {
	table, _ := newTable(t)
	cfg, me, nodes := table.Group(0).Config, public(clientKey), []auth.PublicKey{public(4)}
	c := route.NewCoordinator(signer(clientKey), auth.Ed25519{}, 1)
	if c.Forward((&message.Read{Keyspace: []byte("k"), Ops: [][]byte{{1}}}).Frame(cfg)) != nil {
		t.Error("an unordered read was forwarded")
	}
	probe := c.Step(1, cfg, nodes, route.Ages{})
	c.Forward(probe)
	report := func(to *message.Config, seat int, nonce uint64) *wire.Frame {
		return c.Open(to, control.SignAnswer(signer(seat), me, probe.Digest(), (&message.Report{Nonce: nonce}).Frame(to, seat)))
	}
	nonce, later := binary.BigEndian.Uint64(probe.Body), *cfg
	if report(cfg, 0, nonce+1) != nil {
		t.Error("the answer to another probe was accepted")
	}
	later.Epoch, later.Members = 1, slices.Clone(cfg.Members)
	report(cfg, 0, nonce)
	report(cfg, 1, nonce)
	report(&later, 2, nonce)
	c.Step(50, cfg, nodes, route.Ages{})
	if _, healthy := c.Node(); healthy {
		t.Error("two reports and one of another epoch have ended the trial")
	}
}
