package governed

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// zoneOutages has two groups with the zones a a b b c c, and a spare node in zone a.
func zoneOutages(t *w.Transcript) {
	zone := func(id int) string { return []string{"a", "b", "c"}[id%6/2] }
	c := startWith(t, 6, 2, func(o *host.Options) {
		o.Founding.Nodes = append(o.Founding.Nodes, identity(12))
		for id := range o.Founding.Nodes {
			o.Founding.Nodes[id].Zone = zone(id)
		}
		for seat := range o.First.Nodes {
			o.First.Nodes[seat].Zone = zone(seat)
		}
	})
	c.set("evict-after", "100s")
	c.plan("the same members", &directory.SetMembers{Group: 1, Nodes: []int{6, 7, 8, 9, 10, 11}})
	c.Note("the next seats are %v", c.directory().Group(1).Orders.Step.Next.Nodes)
	for _, node := range []int{0, 1, 6, 7, 12, 11} {
		c.opinion(fmt.Sprint("node ", node, " is down"), node, directory.Down)
	}
	c.wait(100_000)
	c.opinion("evict beside a member that is down in another zone", 6, directory.Evict)
	c.Note("it is %v", c.directory().Node(6).State)
	c.wait(60_001)
	c.opinion("that member is back", 11, directory.Up)
	c.opinion("evict", 6, directory.Evict)
	c.Note("it is %v", c.directory().Node(6).State)
}

// durableRecovery replaces a group of six, which survives two stopped members but only one liar.
func durableRecovery(t *w.Transcript) {
	c := start(t, 6, 2)
	c.control("version", w.Caller, &control.Version{})
	c.run("recover", &directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{6}, Members: []int{0, 1, 2, 3, 4, 5}}},
		Concessions: directory.Concessions{Destroyed: []int{7, 8, 9, 10, 11}, AcceptLoss: true}})
	d := c.directory()
	a := directory.Attestation{Group: 1, Basis: d.Recovery(1).BasisWith(d.Group(1), d.Policy, d.Forfeits), Base: message.Checkpoint{Seq: 16, Root: wire.Digest{7}}, Lossy: true}
	for _, key := range c.keys {
		c.control("attest", key, &control.Attest{Attestation: a})
		c.Note("the successor is founded: %t", c.directory().Recovery(1) == nil)
	}
}

// inheritedPlacement founds a new cluster on the state of one that has a genesis of the transcript's version, and of one that was upgraded.
func inheritedPlacement(t *w.Transcript) {
	first, _ := Version2()
	for _, genesis := range []w.Version{t.Version(), first} {
		configure := func(o *host.Options) {
			genesis.Configure(o)
			o.Machine, o.Founding.Nodes = newBoard(), append(o.Founding.Nodes, identity(1), identity(2))
		}
		var s survivor
		c := startAt(t, func(o *host.Options) {
			configure(o)
			s.options, o.Log = *o, &s
		}, 1, 1, 1)
		c.control("version", w.Caller, &control.Version{})
		if genesis.Number < protocol.V6 {
			c.activate(upgradeTo(t, 0))
		}
		c.activate(upgradeTo(t, 2))
		c.run("describe the hosts", &directory.SetCapacity{Node: 1, Units: 3}, &directory.SetNodeState{Nodes: []int{2}, State: directory.Draining})
		c.set(directory.ShardBytesName, "1GiB")
		c.set(directory.RemoveLiarsName, "off")
		c.accuse("equivocation", c.replicas, 0, message.ChargeEquivocation)

		c = refound(t, &s, configure)
		c.control("version of the new cluster", w.Caller, &control.Version{})
		d := c.directory()
		c.Note("machine version %d, capacity %d, node 2 is %v, shards of %d bytes, remove-liars %t",
			d.Policy.MachineVersion(), d.Capacity(1).Units, d.Node(2).State, d.Policy.ShardLimit(), d.Removals.Enabled)
		c.noteConvictions()
	}
}

// refound starts another cluster of one member on the state in a survivor's log, as a recovery or a restore does.
func refound(t *w.Transcript, s *survivor, configure func(*host.Options)) *cluster {
	offline := s.offline()
	remains, err := host.OpenRemains(offline, host.Recovery{Records: s.log.Replay, Next: 1, Boot: 1})
	if err != nil {
		t.T.Fatal(err)
	}
	base, err := remains.Seal()
	if err != nil {
		t.T.Fatal(err)
	}
	return startAt(t, func(o *host.Options) {
		configure(o)
		o.Store, o.Config.Cluster, o.Config.Base, o.Founding.Groups[0].Base = offline.Store, wire.Digest{2}, base, base
		o.Founding.Signers = []auth.PublicKey{w.Operator.Public()}
	}, 1, 1, 1)
}
