package multihost

import (
	"encoding/binary"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

func TestNodeSleepsUntilTheFirstDeadline(t *testing.T) {
	r := runningRig(t, 4, 4)
	h, q := r.Replica(1).Host, message.Request{Keyspace: []byte("k")}
	binary.BigEndian.PutUint64(q.Session[:], uint64(r.clock.wall))
	write := func(op kv.Op) {
		q.Number++
		r.deliver(clientID, message.NewRequest(r.keeper.Epoch.Config, rigSigners[clientID], q, [][]byte{op.Encode()}).Frame())
		r.settle()
	}
	expectSleep := func(until string, alarm, want message.Ticks) {
		t.Helper()
		r.clock.alarm = r.now + alarm
		after, needed := r.Wake()
		r.expect(h.Wakes() && needed && after == want && want > 1, "the node sleeps for %d ticks, and %s is due in %d", after, until, want)
	}
	write(kv.Put{Key: []byte("first")}) // its slot has a checkpoint at once
	write(kv.Put{Key: []byte("second")})
	expectSleep("the idle checkpoint", 10*second, h.BeginDue())
	expectSleep("the control plane", 5, 5)

	write(kv.Grant{ID: 7, TTL: 2})
	write(kv.Put{Key: []byte("leased"), Lease: 7})
	lease := message.Ticks(h.Due()-r.clock.wall)/tickMillis + 1
	r.expect(lease < h.BeginDue(), "the lease is due in %d ticks, which is not before the idle checkpoint", lease)
	expectSleep("the lease", 10*second, lease)
}

func TestBusyNodeFillsItsSlots(t *testing.T) {
	slots := func(busy bool) uint64 {
		g := newNoticeGroup(t)
		g.SetBusy(busy, false)
		before := g.Replica(1).Host.Plane().Env().Seq
		for i := range 40 {
			q := message.Request{Keyspace: []byte(here), Number: 1}
			binary.BigEndian.PutUint64(q.Session[:], uint64(g.clock.wall))
			q.Session[8] = byte(i)
			g.broadcast(clientID, message.NewRequest(g.keeper.Epoch.Config, rigSigners[clientID], q, [][]byte{kv.Put{Key: []byte("k")}.Encode()}).Frame())
			g.run(message.Ticks(i % 2))
		}
		g.run(second / 4)
		return g.Replica(1).Host.Plane().Env().Seq - before
	}
	if idle, busy := slots(false), slots(true); busy == 0 || busy >= idle {
		t.Errorf("the requests take %d slots on a busy node, and %d on another", busy, idle)
	}
}
