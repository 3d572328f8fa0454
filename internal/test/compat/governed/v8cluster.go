package governed

import (
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// hostDomains has two groups on eight hosts, and adds six nodes on one more host, and one beside node 6.
func hostDomains(t *w.Transcript) {
	c := start(t, 4, 2)
	for _, address := range []string{"node-0:7401", "elsewhere:7400", "NODE-3.:7401"} {
		next := c.Members.Replace(3, placement.Node{Key: w.Signer(30).Public(), Address: address})
		c.raw("node 3 asks for "+address, placement.Sign(c.Config.Cluster, next, w.Signer(3), w.Signer(30)))
	}

	var added []directory.Identity
	for i, name := range []string{"large", "large", "large", "large", "Large", "large.", "node-6"} {
		added = append(added, directory.Identity{Node: placement.Node{Key: w.Node(8 + i).Key, Address: fmt.Sprint(name, ":", 7500+i)}})
	}
	c.run("add", &directory.AddNodes{Nodes: added})
	c.plan("the first joiner shares a host with a member that stays", &directory.SetMembers{Group: 1, Nodes: []int{4, 5, 14, 8}})
	c.Note("the next seats are %v", c.directory().Group(1).Orders.Step.Next.Nodes)

	c.set("evict-after", "100s")
	for node := 8; node < 14; node++ {
		c.opinion(fmt.Sprint("node ", node, " is down"), node, directory.Down)
	}
	c.wait(100_000)
	c.opinion("evict a node of the host that is down", 9, directory.Evict)
	c.Note("it is %v", c.directory().Node(9).State)
}

// sharedSignatures relays three requests with one signature. Each gets a slot of its own, so that batching does not matter.
func sharedSignatures(t *w.Transcript) {
	var outboxes []host.Outbox
	c := startWith(t, 4, 1, func(o *host.Options) { outboxes = append(outboxes, o.Outbox) })
	c.Do("signed alone", w.Put("a", "1"))
	var frames []*wire.Frame
	for number := range uint64(3) {
		q := message.Request{Keyspace: []byte("default"), Number: number + 1}
		binary.BigEndian.PutUint64(q.Session[:], uint64(t.Wall))
		frames = append(frames, message.NewRequest(c.Config, w.Caller, q, [][]byte{w.Put(fmt.Sprint("shared", number), "1").Encode()}).Frame())
	}
	wire.SignTogether(frames, w.Caller.Sign)
	for _, f := range frames {
		before := c.Host().Report().Executed
		outboxes[1].ToReplica(0, f)
		c.Until("slot for the request", func() bool { return c.Host().Report().Executed > before })
		digest := f.Digest()
		c.Note("request %x is [%x]", digest[:], f.Raw())
	}
	c.in("default", "all have run", all)
}

// sizedCopies has moves wait for the planner, once that knows the target's disk.
func sizedCopies(t *w.Transcript) {
	c := start(t, 1, 2)
	move := func(keyspace string, target uint64) *directory.MoveKeyspace {
		return &directory.MoveKeyspace{Keyspace: []byte(keyspace), Target: target}
	}
	note := func() {
		d := c.directory()
		c.Note("%d moves have started, %d wait, and the shortages are %v", d.Head.Moves, len(d.Waiting.Moves), d.Waiting.Shortages)
	}
	c.in("default", "before", w.Put("a", "1"))
	c.plan("the planner has measured", &directory.Balance{})
	c.witness("disk", control.TopicDisk, 1, 1, codec.Encode(&directory.Disk{Level: directory.Roomy, Bytes: 1 << 30}))
	c.run("move", move("default", 1), move("withdrawn", 1), move("obsolete", 1), move("default", 1), move("default", 9))
	c.plan("too little space", &directory.SetShortages{Shortages: []directory.Shortage{{Node: 1, Bytes: 5 << 20}}})
	note()
	c.run("withdraw", move("withdrawn", 0))
	c.plan("start", move("default", 1).Start(0), &directory.SetShortages{})
	note()
	c.relay()
	c.finishMove(c.groups[0], c.groups[1])
	c.run("condemn the target", &directory.Condemn{Group: 1})
	c.plan("drop the last", &directory.SetShortages{})
	note()
}

// relayedClocks changes no replicated state. It pins the question, and that coordinators may relay it.
func relayedClocks(t *w.Transcript) {
	c := start(t, 1, 1)
	c.control("version", w.Caller, &control.Version{})
	c.Note("coordinators relay: %t", protocol.Has(c.directory().Protocol(), protocol.RelayedClocks))
	c.noteMessages(&control.GetVitals{})
}

func foundingLogins(t *w.Transcript) {
	var err error
	c := startWith(t, 1, 1, func(o *host.Options) { err = o.Founding.Policy.Set(directory.LegacyLoginsName, "off") })
	c.control("version", w.Caller, &control.Version{})
	c.Note("the genesis turns legacy logins off: %t", err == nil)
	c.protect()
	read := kv.As{User: kv.Root, Op: all}
	c.in("default", "after a legacy login", read)
	c.in("default", "a single-use login", c.freshLogin(), read)
}

// loadMessages changes no replicated state. It pins the messages with which nodes explain their load.
func loadMessages(t *w.Transcript) {
	c := start(t, 1, 1)
	c.control("version", w.Caller, &control.Version{})
	sources, latency := &control.Sources{}, &control.Latency{P50Micros: 1, P90Micros: 2, P99Micros: 3}
	for kind := control.SourceGroup; kind <= control.SourcePair; kind++ {
		source := control.Source{Kind: kind, Group: 4, Keyspace: "shop", Client: w.Caller.Public()}
		sources.Loads = append(sources.Loads, control.SourceLoad{Source: source, Load: 5, Calls: 6})
	}
	latency.SetGroups([]control.GroupLatency{{Group: 4, P50Micros: 5, P90Micros: 6, P99Micros: 7}})
	c.noteMessages(&control.GetSources{}, sources, latency)
}
