package protocol1

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/wire"
)

// TestGoldenBoundaries crosses each kind of checkpoint boundary. Changes enter the
// partition trees only at a boundary, so moving one changes the root.
func TestGoldenBoundaries(t *testing.T) {
	g := newGroup(t, 1, 1)
	for range 18 {
		g.do("by slots", put("a", "1"))
	}
	for _, millis := range []int64{1999, 1, 1, 1998, 2, -500, 10_000} {
		g.wait(millis)
		g.do("by time", put("b", "2"))
	}
	for range 8 {
		g.do("by bytes", put("c", strings.Repeat("v", 500<<10)))
	}
}

func TestGoldenSessions(t *testing.T) {
	const hour = 3_600_000
	g := newGroup(t, 1, 1)
	a, b := put("a", "1").Encode(), put("b", "2").Encode()
	g.request("first", 1, 0, a)
	g.request("repeated", 1, 0, a)
	g.request("number reused", 1, 0, b)
	g.request("beyond the window", 65, 0, b)
	g.request("end of the window", 64, 0, b)
	g.request("out of order", 2, 1, a, b)
	g.request("acknowledged", 1, 0, a)
	g.request("withdrawn", 3, 1)
	g.request("large value", 4, 3, put("large", strings.Repeat("v", 1<<20)).Encode())
	for _, number := range []uint64{5, 6, 7, 8, 5} {
		g.request("result cache overflows", number, 4, get("large").Encode())
	}
	g.wait(hour)
	g.request("last moment", 9, 8, a)
	g.wait(hour + 1)
	g.request("expired", 10, 9, a)
	for _, skew := range []int64{-hour - 1, -hour, hour, hour + 1, 0} {
		g.newSession(skew)
		g.send("skewed clock", a)
	}
	evicted := g.session
	for range 260 {
		g.wall++
		g.newSession(0)
		g.exchange(1, 0, a)
	}
	g.session = evicted
	g.request("evicted", 2, 1, a)
}

// TestGoldenMembership changes member 3, which never runs; the others are a quorum.
// The texts of refusals are replicated, because sessions cache results under the root.
func TestGoldenMembership(t *testing.T) {
	g := newGroup(t, 4, 3)
	g.do("put", put("a", "1"))
	g.keyspace = string(pbft.ClusterKeyspace)
	g.newSession(0)
	with := func(seed byte) *placement.Configuration {
		return g.members.Replace(3, placement.Node{Key: signer(seed).Public(), Address: "new:7400", Zone: "east"})
	}
	change := func(name string, next *placement.Configuration, by, owner auth.Signer) {
		g.send(name, placement.Sign(g.cfg.Cluster, next, by, owner))
	}
	malformedChanges(g, with(10))
	for _, c := range invalidConfigurations {
		next := with(10)
		c.edit(next)
		change(c.name, next, operator, nil)
	}
	change("no operator", with(10), stranger, nil)
	change("renewal of another member", with(10), signer(2), signer(10))
	change("renewal without the new key", with(10), signer(3), nil)
	change("renewal with a forged owner", with(10), signer(3), impostor{stranger, signer(10).Public()})
	g.send("two at once", placement.Sign(g.cfg.Cluster, with(10), operator, nil), placement.Sign(g.cfg.Cluster, with(11), operator, nil))
	change("retired key", with(3), operator, nil)
	for seed := byte(10); seed < 15; seed++ {
		change("renewal", with(seed+1), signer(seed), signer(seed+1))
	}
	for _, address := range []string{"node-0:7400", "no port", ""} {
		change("address only", g.members.Replace(3, placement.Node{Key: signer(14).Public(), Address: address}), operator, nil)
	}
	change("a client's key", with(100), operator, nil)
	change("a key off the curve", g.members.Replace(3, placement.Node{Key: auth.PublicKey{2}}), operator, nil)
	g.keyspace = "default"
	g.newSession(0)
	g.do("get", get("a"))
}

// impostor signs with one key and claims another.
type impostor struct {
	auth.Signer
	claimed auth.PublicKey
}

func (i impostor) Public() auth.PublicKey { return i.claimed }

func malformedChanges(g *group, next *placement.Configuration) {
	valid := placement.Sign(g.cfg.Cluster, next, operator, nil)
	g.send("empty", []byte{})
	g.send("key-value operation", put("a", "1").Encode())
	g.send("trailing byte", append(bytes.Clone(valid), 0))
	g.send("another cluster", placement.Sign(wire.Digest{2}, next, operator, nil))
	g.send("forged", placement.Sign(g.cfg.Cluster, next, impostor{stranger, operator.Public()}, nil))
	var truncated, flipped [][]byte
	for i := range valid {
		truncated = append(truncated, valid[:i])
		if i < 64 || i%7 == 0 {
			flipped = append(flipped, slices.Concat(valid[:i], []byte{valid[i] ^ 0x40}, valid[i+1:]))
		}
	}
	g.send("truncated", truncated...)
	g.send("bit flips", flipped...)
}

var invalidConfigurations = []struct {
	name string
	edit func(*placement.Configuration)
}{
	{"wrong epoch", func(c *placement.Configuration) { c.Epoch++ }},
	{"wrong predecessor", func(c *placement.Configuration) { c.Previous[0]++ }},
	{"no members", func(c *placement.Configuration) { c.Nodes = nil }},
	{"fewer members", func(c *placement.Configuration) { c.Nodes = c.Nodes[:3] }},
	{"duplicate key", func(c *placement.Configuration) { c.Nodes[3].Key = c.Nodes[0].Key }},
	{"weak key", func(c *placement.Configuration) { c.Nodes[3].Key = auth.PublicKey{} }},
	{"two members", func(c *placement.Configuration) { c.Nodes[2].Key = stranger.Public() }},
	{"control character", func(c *placement.Configuration) { c.Nodes[3].Zone = "\n" }},
}
