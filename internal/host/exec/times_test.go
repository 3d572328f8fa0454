package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// The release of protocol 8 cannot decode such a statement.
func TestDatedNoticeNeedsTheUpgrade(t *testing.T) {
	for _, version := range []int{protocol.V8, protocol.Newest} {
		x := &table{solo: newSoloAt(t, kv.Machine{}, version), numbers: map[string]uint64{}}
		m, parts := x.transaction(right, left, kv.Txn{}, puts("k", "v"))
		x.expect(kv.CodeOK, left, parts[1])
		second := x.wall/1000 + 5
		decision := twophase.Notice{Link: twophase.Link{ID: m.ID(), From: string(right), To: string(left)}, Kind: twophase.CommitThen, Second: second}
		x.batch(x.next(pbft.ClusterKeyspace, 1, control.EncodeOp(1, &control.Notify{List: []twophase.Notice{decision}})))
		if locked := x.Ledger(left).Locked(); locked != (version == protocol.V8) {
			t.Fatalf("under version %d, locked is %t", version, locked)
		} else if locked {
			continue
		}
		revision := x.expect(kv.CodeOK, left, puts("k", "later")).Revision
		changes := x.expect(kv.CodeOK, left, kv.Changes{From: kv.Position{Revision: 2}, To: revision, Writers: true}).Reply.(kv.ChangesReply)
		for _, e := range changes.Events {
			if e.Writer.Second != second {
				t.Errorf("I23: %s is dated %d, want %d", e.KV.Value, e.Writer.Second, second)
			}
		}
	}
}

// [I23]
func TestFinalHistoryWaitsForEarlierParts(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, puts("k", "old"))
	commit := x.lock(left, puts("k", "new"))
	op := kv.GetHistory{At: x.state.Time/1000 + 1, Final: true}
	read := func() message.ReadKind {
		x.BeginRound()
		a, _ := x.Read(&pbft.DueRead{Reading: pbft.Reading{Client: x.client.Public(), Read: &message.Read{Keyspace: left, Ops: [][]byte{op.Encode()}}}}, 0)
		return a.Items[0].Kind
	}
	x.wall = 1000 * op.At
	x.batch()
	if kind := read(); kind != message.ReadRetry {
		t.Errorf("beside an earlier part, the read is answered with kind %d", kind)
	}
	commit()
	if kind := read(); kind != message.ReadRows {
		t.Errorf("after the decision, the read is answered with kind %d", kind)
	}
}
