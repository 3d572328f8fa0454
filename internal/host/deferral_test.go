package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

var (
	shortPut = kv.Put{Key: []byte("short")}
	longPut  = kv.Put{Key: []byte("long"), Value: make([]byte, 64<<10)}
)

// deferring returns a group of one that has just deferred a checkpoint.
func deferring(t *testing.T) (*lone, func(kv.Op) kv.Result) {
	l, run := storeAt(t, protocol.Newest)
	for range 5 {
		l.wall += 500
		run(longPut)
	}
	if l.host.deferral.seq <= l.host.Stable() || l.host.Plane().WantsCheckpoints() {
		t.Fatalf("the group defers nothing after checkpoint %d, or wants another", l.host.Stable())
	}
	return l, run
}

func TestDeferralEndsWhileAStateIsFetched(t *testing.T) {
	for _, seat := range []int{0, learnerSeat, backupSeat} {
		l, run := deferring(t)
		l.host.serving.queueFetch(fetch{from: seat, in: l.cfg, StateFetch: &message.StateFetch{Seq: l.host.Stable(), Part: message.StateHead}})
		if !l.host.Plane().WantsCheckpoints() {
			t.Errorf("the replica wants no checkpoints while seat %d fetches", seat)
		}
		for range 10 {
			l.now += askedFor / 10
			run(shortPut)
		}
		if l.host.Plane().WantsCheckpoints() {
			t.Errorf("the replica wants checkpoints after seat %d has stopped fetching", seat)
		}
	}
}

func TestDeferralEndsForADefragmentation(t *testing.T) {
	l, run := deferring(t)
	l.host.defrag.rested = l.now + 1000 // it cannot use its own checkpoint
	run(kv.Sweep{Defragment: true})
	if l.host.Stable() <= l.host.deferral.seq {
		t.Error("the request has caused no checkpoint")
	}
	if l.host.Plane().WantsCheckpoints() {
		t.Error("the replica asks for checkpoints although its group has too little work to defer one")
	}
	run(longPut)
	if !l.host.Plane().WantsCheckpoints() {
		t.Error("a waiting defragmentation wants no checkpoints")
	}
}

// deafClients drops what is sent to clients.
type deafClients struct{ Outbox }

func (deafClients) ToClient(auth.PublicKey, *wire.Frame) {}

func TestDeferralIgnoresARefusedRead(t *testing.T) {
	l, _ := deferring(t)
	l.host.outbox = deafClients{l}
	p, client := l.host.Plane(), l.client.Public()
	p.Prove(client, 1, &control.Query{Keyspace: []byte("space"), Principal: client}, p.State().Policy)
	if p.WantsCheckpoints() {
		t.Error("a client without the right to proofs has brought the timer back")
	}
}

// The view timeout shrinks at each checkpoint, also at one that was left out.
func TestDeferralsStandForOneCheckpointInAnInterval(t *testing.T) {
	var d deferral
	for seq, c := range []struct {
		now               message.Ticks
		deferred, skipped bool
	}{{1, false, false}, {2, true, true}, {1 + intervalTicks, true, false}, {2 + intervalTicks, true, true}} {
		if got := d.executed(c.now, message.Seq(seq), c.deferred); got != c.skipped {
			t.Errorf("at tick %d, the slot stands for a checkpoint: %t", c.now, got)
		}
	}
}
