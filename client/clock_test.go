package client_test

import (
	"net"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func expectTrueTime(t *testing.T, c *client.Client) {
	t.Helper()
	before := time.Now()
	now, err := c.Now(t.Context())
	after := time.Now()
	if slack := after.Sub(before) + 2*time.Millisecond; err != nil || now.Before(before.Add(-slack)) || now.After(after.Add(2*time.Millisecond)) {
		t.Errorf("between %v and %v, the group's time is %v (%v)", before, after, now, err)
	}
}

func TestNowIgnoresAWrongClock(t *testing.T) {
	t.Parallel()
	for _, wrongBy := range []time.Duration{time.Hour, -time.Hour} {
		g := testcluster.Genesis(4)
		g.Demo = true
		cluster := testcluster.Create(t, g)
		cluster.Start(0, node.Options{})
		cluster.Start(1, node.Options{})
		cluster.Start(2, node.Options{ClockError: func() time.Duration { return wrongBy }}) // every quorum includes it
		expectTrueTime(t, open(t, cluster, time.Minute))
		cluster.StopAll()
	}
}

func TestNowThroughARelayIgnoresItsWrongClock(t *testing.T) {
	t.Parallel()
	g := testcluster.Genesis(4)
	g.Demo = true
	cluster := testcluster.Create(t, g)
	cluster.Start(0, node.Options{})
	cluster.Start(1, node.Options{})
	cluster.Start(2, node.Options{ClockError: func() time.Duration { return time.Hour }})
	cluster.Start(3, node.Options{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close() // only its address is needed
	o, closed := cluster.Options, l.Addr().String()
	o.Coordinators, o.Addresses = []int{2}, map[int]string{0: closed, 1: closed, 3: closed}
	expectTrueTime(t, testcluster.Connect(t, o))
}

func (g *twoGroups) nowNeedsNoRightToWrite() {
	table := g.table(2, false)
	confined, err := g.withKey("sweeper", 0, g.nameIn(0), g.nameIn(0)+"/tables/t/*").Keyspace(g.nameIn(0)).Table(g.Context(), "t")
	g.must(err)
	route, err := confined.Route(kv.Key(txnKey))
	g.must(err)
	expectTrueTime(g.T, route)
	expectTrueTime(g.T, g.b)
	g.must(table.Drop(g.Context()))
}
