package host

import (
	"cmp"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// fixedCosts is an outbox and a flow.Meter for which each answer takes the same time.
type fixedCosts struct {
	cpuMicros, linkMicros int64
	answers               atomic.Int64
}

func (c *fixedCosts) ToReplica(int, *wire.Frame)           { c.answers.Add(1) }
func (c *fixedCosts) ToClient(auth.PublicKey, *wire.Frame) { c.answers.Add(1) }
func (c *fixedCosts) Micros() int64                        { return c.answers.Load() * c.cpuMicros }
func (c *fixedCosts) LinkMicros([32]byte) int64            { return c.answers.Load() * c.linkMicros }

func TestStateIsServedWithAShareOfTheTime(t *testing.T) {
	const minimum = serveRate / serveShare / serveLeast
	for name, c := range map[string]struct {
		seat      int
		cpu, link int64
		idle      bool
		perTick   int64
	}{
		"backup":                  {backupSeat, 100, 0, false, 25},
		"backup of an idle node":  {backupSeat, 100, 0, true, 100},
		"learner":                 {learnerSeat, 100, 0, false, 50},
		"learner behind a link":   {learnerSeat, 100, 100, false, 25},
		"slow link":               {learnerSeat, 100, 10_000, false, minimum},
		"member of a small store": {2, 100, 0, false, minimum},
	} {
		if got := answersPerTick(c.seat, &fixedCosts{cpuMicros: c.cpu, linkMicros: c.link}, c.idle, newMember(t).host); got != c.perTick {
			t.Errorf("%s: %d answers a tick, want %d", name, got, c.perTick)
		}
	}
}

// answersPerTick has one fetcher ask the hosts of a node in turn, as fast as they answer.
func answersPerTick(seat int, costs *fixedCosts, idle bool, hosts ...*Host) int64 {
	const ticks = 200
	node := &flow.Copies{Meter: costs}
	for _, h := range hosts {
		h.outbox, h.serving.tokens = costs, 0
		h.Plane().ShareCopies(node)
	}
	q := fetch{from: seat, StateFetch: &message.StateFetch{Seq: 7, Part: message.StateHead}}
	if seat >= backupSeat {
		q.guest = &auth.PublicKey{1}
	}
	for now := message.Ticks(2); now < 2+ticks; now++ {
		if !idle {
			node.ClientServed()
		}
		node.Advance(uint64(now), 0)
		for i := range 1000 {
			h := hosts[i%len(hosts)]
			h.now, q.in = now, h.cfg
			h.serving.serve()
			if len(h.serving.queue) == 0 {
				h.serving.queueFetch(q)
			}
		}
	}
	return costs.answers.Load() / ticks
}

func TestGroupsPayOnceForTheirCommonLink(t *testing.T) {
	if got := answersPerTick(learnerSeat, &fixedCosts{linkMicros: 100}, false, newMember(t).host, newMember(t).host); got != 50 {
		t.Errorf("two groups send %d answers a tick, and one alone sends 50", got)
	}
}

func TestMemberGetsOnlyAFewCopiesQuickly(t *testing.T) {
	rows, err := storage.OpenPebble(vfs.NewMem(), "rows", storage.PebbleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	h := newMember(t).host
	h.state.Rows, err = engine.Open(engine.Options{Store: rows})
	_, appendErr := rows.Backend(rows, 0).AppendCached(rowstore.Leaves, make([]byte, 1<<20), nil)
	if err := cmp.Or(err, appendErr); err != nil {
		t.Fatal(err)
	}
	// The minimum rate gives 8, regaining as many, and the allowance for 1 MiB the rest. The time would allow 50.
	if got := answersPerTick(2, &fixedCosts{cpuMicros: 100}, false, h); got != 18 {
		t.Errorf("%d answers a tick, want 18", got)
	}
	q := fetch{from: 2, in: &message.Config{Members: []auth.PublicKey{2: {9}}}}
	if h.serving.chargeTime(q, 0); h.serving.share.extraBytes[2] != 0 {
		t.Error("its replacement has inherited what it has used")
	}
	if err := rows.Close(); err != nil {
		t.Error(err)
	}
}
