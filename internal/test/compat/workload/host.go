package workload

import (
	"bytes"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
)

// boundaries crosses each kind of checkpoint boundary. Changes enter the
// partition trees only at a boundary, so moving one changes the root.
func boundaries(t *Transcript) {
	g := t.Start(1, 1)
	for range 18 {
		g.Do("by slots", Put("a", "1"))
	}
	for _, millis := range []int64{1999, 1, 1, 1998, 2, -500, 10_000} {
		g.Wait(millis)
		g.Do("by time", Put("b", "2"))
	}
	for range 8 {
		g.Do("by bytes", Put("c", strings.Repeat("v", 500<<10)))
	}
}

func sessions(t *Transcript) {
	const hour = 3_600_000
	g := t.Start(1, 1)
	a, b := Put("a", "1").Encode(), Put("b", "2").Encode()
	g.request("first", 1, 0, a)
	g.request("repeated", 1, 0, a)
	g.request("number reused", 1, 0, b)
	g.request("beyond the window", 65, 0, b)
	g.request("end of the window", 64, 0, b)
	g.request("out of order", 2, 1, a, b)
	g.request("acknowledged", 1, 0, a)
	g.request("withdrawn", 3, 1)
	g.request("large value", 4, 3, Put("large", strings.Repeat("v", 1<<20)).Encode())
	for _, number := range []uint64{5, 6, 7, 8, 5} {
		g.request("result cache overflows", number, 4, Get("large").Encode())
	}
	g.Wait(hour)
	g.request("last moment", 9, 8, a)
	g.Wait(hour + 1)
	g.request("expired", 10, 9, a)
	for _, skew := range []int64{-hour - 1, -hour, hour, hour + 1, 0} {
		g.NewSession(skew)
		g.Send("skewed clock", a)
	}
	evicted := g.session
	for range 260 {
		g.Wall++
		g.NewSession(0)
		g.exchange(1, 0, a)
	}
	g.session = evicted
	g.request("evicted", 2, 1, a)
}

// membership changes member 3, which never runs; the others are a quorum.
// The texts of refusals are replicated, because sessions cache results under the root.
func membership(t *Transcript) {
	g := t.Start(4, 3)
	g.Do("put", Put("a", "1"))
	g.Keyspace = string(pbft.ClusterKeyspace)
	g.NewSession(0)
	with := func(seed byte) *placement.Configuration {
		return g.Members.Replace(3, placement.Node{Key: Signer(seed).Public(), Address: "new:7400", Zone: "east"})
	}
	change := func(name string, next *placement.Configuration, by, owner auth.Signer) {
		g.Send(name, placement.Sign(g.Config.Cluster, next, by, owner))
	}
	malformedChanges(g, with(10))
	for _, c := range invalidConfigurations {
		next := with(10)
		c.edit(next)
		change(c.name, next, Operator, nil)
	}
	change("no operator", with(10), Stranger, nil)
	change("renewal of another member", with(10), Signer(2), Signer(10))
	change("renewal without the new key", with(10), Signer(3), nil)
	change("renewal with a forged owner", with(10), Signer(3), impostor{Stranger, Signer(10).Public()})
	g.Send("two at once", placement.Sign(g.Config.Cluster, with(10), Operator, nil), placement.Sign(g.Config.Cluster, with(11), Operator, nil))
	change("retired key", with(3), Operator, nil)
	for seed := byte(10); seed < 15; seed++ {
		change("renewal", with(seed+1), Signer(seed), Signer(seed+1))
	}
	for _, address := range []string{"node-0:7400", "no port", ""} {
		change("address only", g.Members.Replace(3, placement.Node{Key: Signer(14).Public(), Address: address}), Operator, nil)
	}
	change("a client's key", with(100), Operator, nil)
	change("a key off the curve", g.Members.Replace(3, placement.Node{Key: auth.PublicKey{2}}), Operator, nil)
	g.Keyspace = "default"
	g.NewSession(0)
	g.Do("get", Get("a"))
}

// impostor signs with one key and claims another.
type impostor struct {
	auth.Signer
	claimed auth.PublicKey
}

func (i impostor) Public() auth.PublicKey { return i.claimed }

func malformedChanges(g *Group, next *placement.Configuration) {
	valid := placement.Sign(g.Config.Cluster, next, Operator, nil)
	g.Send("empty", []byte{})
	g.Send("key-value operation", Put("a", "1").Encode())
	g.Send("trailing byte", append(bytes.Clone(valid), 0))
	g.Send("another cluster", placement.Sign(wire.Digest{2}, next, Operator, nil))
	g.Send("forged", placement.Sign(g.Config.Cluster, next, impostor{Stranger, Operator.Public()}, nil))
	var truncated, flipped [][]byte
	for i := range valid {
		truncated = append(truncated, valid[:i])
		if i < 64 || i%7 == 0 {
			flipped = append(flipped, slices.Concat(valid[:i], []byte{valid[i] ^ 0x40}, valid[i+1:]))
		}
	}
	g.Send("truncated", truncated...)
	g.Send("bit flips", flipped...)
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
	{"two members", func(c *placement.Configuration) { c.Nodes[2].Key = Stranger.Public() }},
	{"control character", func(c *placement.Configuration) { c.Nodes[3].Zone = "\n" }},
}
