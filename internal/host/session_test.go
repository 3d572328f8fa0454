package host

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// TestOwnClockDecidesNothing: a fast clock makes no definite answer.
func TestOwnClockDecidesNothing(t *testing.T) {
	l := newLone(t)
	l.done(l.request(1, 1, 0, "a"), "a")
	f := l.request(1, 2, 1, "b")
	l.wall += l.limits.Expiry + 1000 // this replica's clock alone jumps; agreed time does not
	l.replies = nil
	agreed := l.host.state.Time
	l.host.Begin(l.now+1, l.wall)
	l.host.Receive(Source{Replica: pbft.FromClient, Client: l.client.Public()}, f)
	if len(l.replies) == 1 && l.replies[0].Status == message.Expired && agreed+l.limits.Expiry > agreed {
		t.Fatalf("answered %v (definite) at agreed time %d although no batch has passed the session's end; the others execute it", l.replies[0].Status, agreed)
	}
}

func TestSessionsOpenAfterManyEndedWhileClocksWereAhead(t *testing.T) {
	const jump = 24 * 3_600_000
	l := newLoneAt(t, protocol.V5)
	l.limits.Records = 8
	l.open(false)
	var old []*wire.Frame
	open := func(count int, pause int64) {
		t.Helper()
		for range count {
			l.wall += pause
			old = append(old, l.request(1, 1, 0, "x"))
			if p := l.ask(old[len(old)-1]); p.Status != message.Done {
				t.Fatalf("session %d: %v", len(old), p.Status)
			}
		}
	}
	open(3, 1)
	l.wall += jump
	open(32, 1000)
	l.wall -= jump

	first := l.request(2, 1, 0, "x")
	second := l.request(2, 2, 0, "x")
	if p := l.ask(first); p.Status != message.Done {
		t.Fatalf("a session after the jump: %v", p.Status)
	}
	open(3, 1)
	if p := l.ask(second); p.Status != message.Done {
		t.Fatalf("sessions of the jump have pushed out a new one: %v", p.Status)
	}
	open(40, 1)

	for round, wall := range []int64{l.wall, l.wall + jump} {
		l.wall = wall
		for _, f := range old {
			l.ask(f)
		}
		l.wall += 60_000
		l.done(l.request(3, 1, 0, "x"), strings.Repeat("x", len(old)+3+round)) // none has executed twice [I3]
	}
}

// TestLargestAnswerFindsRoom: what is answered alone is answered behind another caller's large
// range too, or left out: it is not executed without an answer.
func TestLargestAnswerFindsRoom(t *testing.T) {
	l := newLone(t)
	l.machine = kv.Machine{}
	l.open(false)
	number := uint64(0)
	ask := func(ops ...kv.Op) [][]byte {
		var raw []string
		for _, op := range ops {
			raw = append(raw, string(op.Encode()))
		}
		number++
		p := l.ask(l.request(0, number, number-1, raw...))
		results, err := message.DecodeResults(p.Result, len(ops))
		if err != nil || p.Status != message.Done {
			t.Fatal(p.Status, err)
		}
		return results
	}
	long := func(b byte) []byte { return append([]byte{'k', b}, make([]byte, kv.MaxKey-2)...) }
	ask(kv.Put{Key: []byte("big"), Value: make([]byte, 500<<10)})
	ask(kv.Put{Key: long('a'), Value: make([]byte, 7000)})
	ask(kv.Put{Key: long('b')})
	txn := kv.Txn{Then: slices.Repeat([]kv.Op{kv.Range{Interval: kv.Prefix([]byte("k")), Limit: 1}}, kv.MaxTxnOps)}
	alone := ask(txn)[0]
	if behind := ask(kv.Range{Interval: kv.Prefix([]byte("big"))}, txn)[1]; behind != nil && len(behind) != len(alone) || len(alone) < 2<<20 {
		t.Errorf("an answer of %d bytes has %d behind another", len(alone), len(behind))
	}
}
