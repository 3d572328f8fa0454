package host

import (
	"testing"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/storage"
)

// counting is rows that give up on whoever reads without end.
type counting struct {
	machine.Rows
	gets int
}

func (c *counting) Get(key []byte) ([]byte, bool) {
	if c.gets++; c.gets > 1000 {
		panic("I9: one request with acked 2^60 holds every replica for ever, and again at every replay")
	}
	return c.Rows.Get(key)
}

// TestAckedIsNoLoop: acked may lie far above what was ever used.
func TestAckedIsNoLoop(t *testing.T) {
	l := newLone(t)
	l.done(l.request(1, 1, 0, "a"), "a")
	rows, q := &counting{Rows: storage.NewMemRows()}, &pbft.Request{Keyspace: []byte("space"), Number: 1<<60 + 1, Acked: 1 << 60}
	(&session{limits: &l.limits, top: 1}).save(rows, pbft.NewRequest(l.cfg, l.client, *q, nil), &pbft.Reply{}, l.wall, l.wall)
	l.done(l.request(1, 1<<60+1, 1<<60, "b"), "ab")
}

// TestOwnClockDecidesNothing: a fast clock makes no definite answer.
func TestOwnClockDecidesNothing(t *testing.T) {
	l := newLone(t)
	l.done(l.request(1, 1, 0, "a"), "a")
	f := l.request(1, 2, 1, "b")
	l.wall += l.limits.Expiry + 1000 // this replica's clock alone jumps; agreed time does not
	l.replies = nil
	agreed := l.host.state.time
	l.host.Begin(l.now+1, l.wall)
	l.host.Receive(Source{Replica: pbft.FromClient, Client: l.client.Public()}, f)
	if len(l.replies) == 1 && l.replies[0].Status == pbft.Expired && agreed+l.limits.Expiry > agreed {
		t.Fatalf("answered %v (definite) at agreed time %d although no batch has passed the session's end; the others execute it", l.replies[0].Status, agreed)
	}
}
