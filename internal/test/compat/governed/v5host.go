package governed

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// linkReports changes no replicated state. It pins the messages, and that tools may send them.
func linkReports(t *w.Transcript) {
	c := start(t, 1, 1)
	c.control("version", w.Caller, &control.Version{})
	c.Note("tools ask: %t", protocol.Has(c.directory().Protocol(), protocol.LinkReports))
	c.noteMessages(&control.GetUnreached{WithinMillis: 5000}, &control.Unreached{}, &control.Unreached{Members: []auth.PublicKey{w.Node(1).Key}})
}

// fairOrdering changes no result of a batch, but all members must agree that the primary may hold a relayed request back.
func fairOrdering(t *w.Transcript) {
	var outboxes []host.Outbox
	c := startWith(t, 4, 1, func(o *host.Options) { outboxes = append(outboxes, o.Outbox) })
	var mayRefuse bool
	c.Host().Plane().SetShares(func(_ *message.Request, force bool) bool {
		mayRefuse = !force
		return true
	})
	c.Do("from the client", w.Put("a", "1"))

	q, before := message.Request{Keyspace: []byte("default"), Number: 1}, c.Host().Report().Executed
	binary.BigEndian.PutUint64(q.Session[:], uint64(t.Wall))
	mayRefuse = false
	outboxes[1].ToReplica(0, message.NewRequest(c.Config, w.Caller, q, [][]byte{w.Put("b", "relayed").Encode()}).Frame())
	c.Until("slot for the relayed request", func() bool { return c.Host().Report().Executed > before })
	c.Note("the client's share could have held the relayed request back: %t", mayRefuse)
	c.in("default", "both have run", all)
}

// delegating has a temporary key sign the requests of another.
type delegating struct {
	auth.Signer
	expires int64
}

// Delegate implements auth.Delegator.
func (d delegating) Delegate(cluster wire.Digest) (auth.Signer, *auth.Delegation) {
	temporary := w.Signer(110)
	return temporary, auth.Delegate(d.Signer, cluster, temporary.Public(), d.expires)
}

// delegatedRequests sends each request to a new group, because one that may not run stays pending and gets no reply.
func delegatedRequests(t *w.Transcript) {
	send := func(name string, by auth.Signer, millis int64, keyspace string, op []byte) {
		c := start(t, 1, 1)
		c.Do("before", w.Put("a", "1"))
		c.Use(delegating{by, t.Wall + millis}, keyspace)
		c.Post(op)
		ticks := 0
		c.Until("end of the wait", func() bool { ticks++; return ticks == 20 })
		c.Note("%s", name)
	}
	cluster, hold := string(pbft.ClusterKeyspace), control.EncodeOp(0, &control.Backup{HoldMillis: 1000})
	send("in its last millisecond", w.Operator, 0, cluster, hold)
	send("with the longest life", w.Operator, auth.MaxDelegationMillis, cluster, hold)
	send("expired", w.Operator, -1, cluster, hold)
	send("with too long a life", w.Operator, auth.MaxDelegationMillis+1, cluster, hold)
	send("for a client", w.Caller, 1000, cluster, control.EncodeOp(0, &control.Version{}))
	send("in another keyspace", w.Operator, 1000, "default", w.Put("b", "1").Encode())

	c := start(t, 1, 1)
	c.control("version", w.Caller, &control.Version{})
	_, d := delegating{w.Operator, t.Wall}.Delegate(c.Config.Cluster)
	c.Note("a delegation is [%x]", d.Encode())
	c.noteMessages(&control.SubmitFor{Op: hold})
}
