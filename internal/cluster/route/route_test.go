package route_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// Test keys by number. A node's number is its ID. A running cluster has keys of its own.
const (
	spareNode   = 8 // is in no group
	clientKey   = 100
	operatorKey = 200
)

func key(n int) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(n)}, 32)) }
func signer(n int) auth.Signer     { return auth.NewSigner(key(n)) }
func public(n int) auth.PublicKey  { return signer(n).Public() }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// twoGroups has group 0 on nodes 0 to 3 and group 1 on nodes 4 to 7, each with half of the hash space.
func twoGroups() *client.Genesis {
	g := testcluster.Genesis(spareNode + 1)
	g.Clients[0], g.Operators[0] = public(clientKey).String(), public(operatorKey).String()
	g.Renewal, g.Settings = true, map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{
		{ID: 0, Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	for id := range g.Nodes {
		g.Nodes[id].Key, g.Nodes[id].Address = public(id).String(), fmt.Sprint("127.0.0.1:", 1+id)
	}
	return g
}

// keyspaceIn returns a name with a prefix that a group of twoGroups owns at first.
func keyspaceIn(group uint64, prefix string) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(prefix, i); directory.Position([]byte(name))/(directory.Space/2) == group {
			return name
		}
	}
}

func newTable(t testing.TB) (*route.Table, *directory.Copy) {
	first, err := files.FirstDirectory(twoGroups(), nil)
	check(t, err)
	return route.NewTable(first, auth.Ed25519{}), first
}

// moving returns a directory in which group 0 moves all it has to group 1.
func moving(first *directory.Copy, version uint64, stage directory.Stage) *directory.Snapshot {
	s, source, target := *first.Snapshot, *first.Groups[0], *first.Groups[1]
	source.Orders.Move = directory.Move{Number: 1, Target: 1, Ranges: source.Ranges, Stage: stage}
	if target.Orders = source.Orders; stage == directory.Moved {
		source.Ranges, target.Ranges = nil, directory.Everything()
	}
	s.Version, s.Groups = version, []*directory.Group{&source, &target}
	return &s
}

func TestPathDuringAMove(t *testing.T) {
	table, first := newTable(t)
	name := []byte(keyspaceIn(0, "k"))
	path, now := table.Path(name), message.Ticks(0)
	expect := func(what string, ticks int, refusers []int, group uint64, refresh bool) {
		t.Helper()
		for _, id := range refusers {
			path.Refused(public(id), 0, &control.Refusal{Reason: control.NotServed, Keyspace: name})
		}
		refreshed := false
		for range ticks {
			now++
			refreshed = path.Step(now, route.Situation{Waiting: true}).Refresh != nil || refreshed
		}
		if got := path.Group().Config.Group; got != group || refreshed != refresh {
			t.Fatalf("%s: group %d, refreshed %v", what, got, refreshed)
		}
	}
	expect("one member and strangers refuse", 10, []int{0, 0, 4, 5}, 0, false)
	expect("f+1 refuse", 10, []int{1}, 0, true)
	table.Adopt(moving(first, 1, directory.Copying), first.Epoch)
	expect("the source is sealed", 10, []int{2, 3}, 1, true)
	expect("the target is not open", 10, []int{4, 5}, 0, true)
	path.Answered()
	expect("the source is silent", 110, nil, 1, true)
	table.Adopt(moving(first, 3, directory.Moved), first.Epoch)
	table.Adopt(moving(first, 2, directory.Copying), first.Epoch)
	expect("an older directory arrives", 10, []int{4, 5}, 1, true)
	if table.Floor = 4; path.Known() {
		t.Error("a route below the floor is usable")
	}
}

func TestCoordinatorAcceptsOnlySignedAnswersToItsQuestions(t *testing.T) {
	table, _ := newTable(t)
	cfg, me := table.Group(0).Config, public(clientKey)
	c := route.NewCoordinator(signer(clientKey), auth.Ed25519{}, 1)
	request := func(number uint64) *wire.Frame {
		return message.NewRequest(cfg, signer(clientKey), message.Request{Keyspace: []byte("k"), Number: number}, nil).Frame()
	}
	c.Forward(request(1))
	c.Forward(request(2))
	asked, reply := request(1).Digest(), (&message.Reply{Number: 1}).Frame(cfg, 0)
	edited := func(a *control.SignedAnswer) *control.SignedAnswer {
		a.Client, a.Member, a.Question, a.Frame = me, public(0), asked, reply.Raw()
		return a
	}
	for name, a := range map[string]*control.SignedAnswer{
		"another group":   control.SignAnswer(signer(4), me, asked, reply),
		"another client":  control.SignAnswer(signer(0), public(101), asked, reply),
		"another request": control.SignAnswer(signer(0), me, request(2).Digest(), reply),
		"never sent":      control.SignAnswer(signer(0), me, request(3).Digest(), reply),
		"another result":  control.SignAnswer(signer(0), me, asked, (&message.Reply{Number: 2}).Frame(cfg, 0)),
	} {
		if c.Open(cfg, a) != nil || c.Open(cfg, edited(a)) != nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if c.Open(cfg, edited(control.SignAnswer(signer(0), me, asked, reply))) == nil {
		t.Error("the right answer is refused")
	}
}

func TestCoordinatorNeedsAQuorumAndMovesOn(t *testing.T) {
	table, _ := newTable(t)
	cfg, nodes := table.Group(0).Config, []auth.PublicKey{public(4), public(5)}
	c, now := route.NewCoordinator(signer(clientKey), auth.Ed25519{}, 1), message.Ticks(0)
	expect := func(what string, after message.Ticks, waited route.Ages, reporters []int, node int, healthy bool) {
		t.Helper()
		now += after
		if probe := c.Step(now, cfg, nodes, waited); probe != nil {
			c.Forward(probe)
			report := &message.Report{Nonce: binary.BigEndian.Uint64(probe.Body)}
			for _, seat := range reporters {
				c.Open(cfg, control.SignAnswer(signer(seat), public(clientKey), probe.Digest(), report.Frame(cfg, seat)))
			}
			c.Step(now, cfg, nodes, waited)
		}
		if key, ok := c.Node(); key != public(node) || ok != healthy {
			t.Fatalf("%s: candidate %d, healthy %v", what, slices.Index(nodes, key), ok)
		}
	}
	all := []int{0, 1, 2}
	expect("too few reports", 1, route.Ages{}, []int{0, 1, 1}, 4, false)
	expect("the trial times out", 100, route.Ages{}, all, 5, true)
	expect("prompt answers", 5000, route.Ages{Request: 5}, all, 5, true)
	expect("a delayed request", 100, route.Ages{Request: 100}, all, 4, true)
	expect("a silent watch", 1000, route.Ages{Watch: 1000}, all, 5, true)
	expect("a young request", 500, route.Ages{InFlight: 5}, all, 5, true)
	c.TimedOut()
	expect("a large request", 500, route.Ages{InFlight: 500, Watch: 1000}, all, 5, true)
	c.TimedOut()
	expect("a large request that has timed out", 1, route.Ages{}, all, 4, true)
}

// In a minute of requests, a coordinator that holds each for just under its timeout is replaced.
// If all are that slow, the client tries others less and less often.
func TestCoordinatorThatDelaysInTimeIsReplaced(t *testing.T) {
	table, _ := newTable(t)
	cfg, nodes := table.Group(0).Config, []auth.PublicKey{public(4), public(5)}
	for took, want := range map[[2]message.Ticks]int{{20, 1}: 0, {90, 1}: 1, {90, 90}: 3} {
		c, switches, age := route.NewCoordinator(signer(clientKey), auth.Ed25519{}, 1), -1, message.Ticks(0)
		for now := range message.Ticks(6000) {
			if probe := c.Step(now, cfg, nodes, route.Ages{InFlight: age}); probe != nil {
				switches++
				c.Forward(probe)
				report := &message.Report{Nonce: binary.BigEndian.Uint64(probe.Body)}
				for seat := range 3 {
					c.Open(cfg, control.SignAnswer(signer(seat), public(clientKey), probe.Digest(), report.Frame(cfg, seat)))
				}
			}
			age = (age + 1) % took[switches%2]
		}
		if switches != want {
			t.Errorf("coordinators that take %v ticks: %d switches, want %d", took, switches, want)
		}
	}
}

// FuzzUnsignedAnswers checks that no packet changes the routes or opens without signatures.
func FuzzUnsignedAnswers(f *testing.F) {
	table, first := newTable(f)
	frame := (&message.Probe{}).Frame(first.Epoch.Config).Raw()
	for _, m := range []control.Message{&control.Route{Rows: []directory.Proof{first.Prove(directory.GroupRow(1))}}, &control.Forward{Frame: frame}, &control.SignedAnswer{Frame: frame}} {
		f.Add(codec.Encode(&control.Packet{Body: m}))
	}
	generation := table.Generation()
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, new(control.Packet)) })
		var p control.Packet
		if codec.Decode(raw, &p) != nil {
			return
		}
		accepted := false
		switch m := p.Body.(type) {
		case *control.Route:
			_, err := table.Learn(m)
			accepted = err == nil && len(m.Rows) > 0 || table.Load(m) == nil || table.Generation() != generation
		case *control.Forward:
			m.Client = public(clientKey)
			accepted = m.Open(auth.Ed25519{}) != nil
		case *control.SignedAnswer:
			m.Member = public(0)
			accepted = m.Open(auth.Ed25519{}) != nil
		}
		if accepted {
			t.Fatalf("accepted %+v", p.Body)
		}
	})
}
