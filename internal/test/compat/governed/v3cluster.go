package governed

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

func upgrade(t *w.Transcript) {
	from, _ := Version2()
	upgradeFrom(t, from)
}

// upgradeFrom takes two groups from an earlier version to that of the transcript.
func upgradeFrom(t *w.Transcript, from w.Version) {
	c, to := startAt(t, from.Configure, 1, 1, 2), t.Version().Number
	probe := func(name string) { c.in("default", name, w.Put("a", "1"), kv.Barrier{Keys: w.Everything}) }
	probe(fmt.Sprint("under version ", from.Number))
	u := protocol.Upgrade{Version: to, Fingerprint: wire.Digest{byte(to)}}
	enable := &control.Enable{Proposal: c.propose(&directory.Upgrade{Upgrade: u})}
	enable.Proposal.Sign(w.Operator)
	c.control("without consent", w.Caller, enable)
	enable.Consents = [][]byte{protocol.Group{Cluster: c.Config.Cluster, Members: c.Config.Members}.Consent(u, c.keys[0])}
	c.control("enable", w.Caller, enable)
	number := uint64(min(to, 6) + max(to-6, 0)<<16) // Upgrade.Number, which older releases lack
	for node := range 2 {
		key := w.Node(node).Key
		c.witness("support", control.TopicSupport, uint64(node), number, key[:])
	}
	probe("before the activation")
	c.witness("activate", control.TopicActivate, 0, number, nil)
	c.relay()
	if c.groups[1].state().Policy.Protocol != to {
		t.T.Fatalf("version %d is not in force", to)
	}
	probe(fmt.Sprint("under version ", to))
	c.startMove(1)
	c.finishMove(c.groups[0], c.groups[1])
	c.groups[1].in("default", "in the other group", all, kv.Barrier{Keys: w.Everything})
}

// reports has members state different loads, and group 0 record the report and a disk.
func reports(t *w.Transcript) {
	c := start(t, 4, 1)
	keyspace := c.onlyShard(10, 500)
	c.in("default", "another keyspace", w.Put("a", "1"))
	for i, key := range c.keys {
		load := int64(1000 << (3 * i))
		traffic := control.Traffic{Total: 2 * load, Busiest: []control.KeyspaceLoad{{Position: directory.Position([]byte(keyspace)), Load: load}}}
		c.say("traffic", key, 0, control.NewStatement(control.TopicTraffic, 0, 1, codec.Encode(&traffic)))
	}
	report := c.state().Report
	c.Note("report %d has %d shards", report.Number, len(report.Shards))
	c.witness("report", control.TopicReport, 0, report.Number, codec.Encode(&report))
	c.Note("%d recorded", c.state().Recordings())
	c.run("capacity", &directory.SetCapacity{Node: 1, Units: 2}, &directory.SetCapacity{Node: 1}, &directory.SetCapacity{Node: 9, Units: 1})
	for _, level := range []directory.DiskLevel{directory.Full, directory.Roomy} {
		c.witness(fmt.Sprint("disk ", level), control.TopicDisk, 1, c.directory().Capacity(1).Changes+1, codec.Encode(&directory.Disk{Level: level, Bytes: 1 << 30}))
		c.wait(60_000)
	}
}

func clockSetBack(t *w.Transcript) {
	c := start(t, 1, 1)
	c.wait(600_000)
	c.in("default", "ahead", w.Put("a", "1"))
	c.wait(-600_000)
	c.in("default", "set back", kv.Grant{ID: 1, TTL: 2}, leased("held", 1))
	c.say("the clock is behind", c.keys[0], 0, c.state().ClockStatement())
	for range 4 {
		c.wait(1000)
		c.in("default", "lease", all)
	}
}

// operations runs the commands, settings and questions that version 3 adds.
func operations(t *w.Transcript) {
	c := start(t, 1, 2)
	for _, s := range [][2]string{{directory.CopyRateName, "10MiB"}, {directory.BalanceFloorName, "1MiB"}, {directory.ShardBytesName, "1"}, {directory.ShardBytesName, "1GiB"}} {
		c.set(s[0], s[1])
	}
	c.run("addresses", &directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 1, Address: "moved:7400"}}},
		&directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 9, Address: "moved:7401"}}})
	c.relay()
	c.in("default", "before", w.Put("a", "1"))
	c.startMove(1)
	move := c.directory().Group(0).Orders.Move
	c.run("cancel the move", &directory.AbortMove{Number: move.Number, Source: move.Source, Target: move.Target, Ranges: move.Ranges})
	c.relay()
	c.in("default", "still here", all)
	c.control("backed up", w.Operator, &control.BackedUp{BackupRecord: directory.BackupRecord{Time: t.Wall, Bytes: 5, Groups: 2}})
	c.as(w.Caller, func() {
		c.Send("policy", control.EncodeOp(0, &control.GetPolicy{}), control.EncodeOp(0, &control.Version{}))
		c.Send("history", control.EncodeOp(0, &control.ListEvents{EventQuery: directory.EventQuery{Limit: 20}}), control.EncodeOp(0, &control.Version{}))
	})
}
