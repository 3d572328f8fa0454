package exec

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/kv"
)

func (l *solo) demand(author auth.Signer) *message.Request {
	op := control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{group.CheckpointDemand()}})
	return message.NewRequest(l.epoch.Config, author, message.Request{Keyspace: pbft.ClusterKeyspace, Session: sessionAt(l.wall, 1), Number: 1}, [][]byte{op})
}

func TestBoundariesFollowWorkAndDemand(t *testing.T) {
	const busy = 1 << 20
	member, client := directorytest.Signer(1), directorytest.Signer(2)
	timer, deferred := []int64{2000, 4000, 6000, 8000, 10_000, 12_000, 14_000, 16_000, 18_000}, []int64{3000, 6000, 9000, 12_000, 15_000, 18_000}
	for name, c := range map[string]struct {
		work      uint64 // bytes in each slot
		gapMillis int64
		author    auth.Signer
		demands   int // in the first slots
		setup     func(*solo)
		want      []int64
	}{
		"busy":                 {work: busy, gapMillis: 500, want: deferred},
		"little work":          {work: 1 << 10, gapMillis: 500, want: timer},
		"much work":            {work: 4 * busy, gapMillis: 500, want: []int64{2500, 5000, 7500, 10_000, 12_500, 15_000, 17_500}},
		"pauses":               {work: busy, gapMillis: 1000, want: timer},
		"a member asks once":   {work: busy, gapMillis: 500, author: member, demands: 1, want: append(timer[:5:5], 13_000, 16_000)},
		"a member always asks": {work: busy, gapMillis: 500, author: member, demands: 36, want: timer},
		"a client asks":        {work: busy, gapMillis: 500, author: client, demands: 36, want: deferred},
		"no control state":     {work: busy, gapMillis: 500, want: timer, setup: func(l *solo) { l.Founding = nil }},
		"protocol 3":           {work: busy, gapMillis: 500, want: timer, setup: func(l *solo) { l.Founded, l.Founding.Policy.Protocol = protocol.V3, protocol.V3 }},
	} {
		l := newSolo(t, counter{})
		if c.setup != nil {
			c.setup(l)
		}
		l.batch()
		var got []int64
		for slot, start := 0, l.wall; l.wall < start+18_000; slot++ {
			l.wall += c.gapMillis
			l.state.bytes += c.work
			if slot < c.demands {
				l.batch(l.demand(c.author))
			} else {
				l.batch()
			}
			if l.out.Boundary {
				got = append(got, l.wall-start)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: boundaries at %v ms, want %v", name, got, c.want)
		}
	}
}

func TestBoundariesFollowTheSlotCount(t *testing.T) {
	for work, want := range map[uint64][]message.Seq{0: {1, 256, 512}, 1 << 10: {1, 257, 513}} {
		l := newSolo(t, counter{})
		var got []message.Seq
		for seq := message.Seq(1); seq < 600; seq++ {
			l.state.bytes += work
			if l.Execute(&pbft.Ordered{Seq: seq, Time: l.wall, Interval: seq%l.epoch.Config.Params.Interval == 0}).Boundary {
				got = append(got, seq)
			}
			l.EndSlot()
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %d bytes in each slot, the boundaries are %v, want %v", work, got, want)
		}
	}
}

// Each further subject would be a row that a faulty member could add.
func TestBoundariesFollowOnlyOneSubject(t *testing.T) {
	l := newSolo(t, counter{})
	l.batch()
	for _, st := range []control.Statement{control.NewStatement(control.TopicCheckpoints, 1, 0, nil), control.NewStatement(control.TopicCheckpoints, 0, 1, nil)} {
		if l.Control().Standing(l.Env(), &st).Open {
			t.Errorf("I7: a demand with ID %d and number %d is accepted", st.ID, st.Number)
		}
	}
}

// Moves, splits and restores advance by orders and reports, whose certificates other nodes wait for.
func TestBoundariesOfTheControlStateAreNeverDeferred(t *testing.T) {
	x := newTable(t, 8, 8)
	x.Control().Policy.Put(directory.Client{Key: directorytest.Signer(3).Public(), Rights: directory.Backup})
	require := func(what string, do func()) {
		for range 5 {
			x.wall += 500
			x.state.bytes += 1 << 20
			x.batch()
		}
		deferred := x.out.Deferred
		do()
		if !deferred || !x.out.Boundary {
			t.Errorf("%s: deferred before: %t; boundary: %t", what, deferred, x.out.Boundary)
		}
	}
	require("a backup", func() { x.batch(x.next(pbft.ClusterKeyspace, 3, control.EncodeOp(1, &control.Backup{}))) })
	require("new orders", func() { x.order(directory.SplitShard{}) })
}

// Replicas save their checkpoints at different times, so their write buffers differ. All of them must
// still choose the same boundaries [I4].
func TestBoundariesFollowNoLocalBuffer(t *testing.T) {
	const intervalBytes = 256 << 10
	boundaries := func(unsaved int) (slots []uint64, deferrals int) {
		l := newSolo(t, kv.Machine{})
		l.epoch.Config.Params.IntervalSize = intervalBytes
		l.batch()
		l.state.Rows.Write(engine.Set, append(make([]byte, 33), "ballast"...), make([]byte, unsaved))
		for number := range uint64(24) {
			l.wall += 500
			l.ask(l.sign(message.Request{Session: sessionAt(l.wall, 1), Number: 1}, string(kv.Put{Key: []byte{byte(number)}, Value: make([]byte, 512)}.Encode())))
			if l.out.Boundary {
				slots = append(slots, l.state.Seq)
			}
			if l.out.Deferred {
				deferrals++
			}
		}
		return slots, deferrals
	}
	want, deferrals := boundaries(0)
	if deferrals == 0 {
		t.Fatal("the workload defers no boundary")
	}
	if got, _ := boundaries(intervalBytes); !slices.Equal(got, want) {
		t.Errorf("I4: the boundaries are %v with a full write buffer, and %v with an empty one", got, want)
	}
}
