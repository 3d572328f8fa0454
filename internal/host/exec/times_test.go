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
		a, _ := x.reads().Read(&pbft.DueRead{Reading: pbft.Reading{Client: x.client.Public(), Read: &message.Read{Keyspace: left, Ops: [][]byte{op.Encode()}}}}, 0)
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

// lastWriter returns the writer of the newest version of the key k.
func (x *table) lastWriter(keyspace []byte) kv.Writer {
	x.t.Helper()
	history := x.expect(kv.CodeOK, keyspace, kv.As{User: kv.Root, Op: kv.Versions{Key: []byte("k")}}).Reply.(kv.VersionsReply)
	if len(history.Events) == 0 || history.Events[0].Writer == nil {
		x.t.Fatalf("the history in %s is %+v", keyspace, history)
	}
	return *history.Events[0].Writer
}

func TestOnlyALeadWithinTheWindowSpreads(t *testing.T) {
	for lead, spreads := range map[int64]bool{5: true, 3600: false} {
		x := newTable(t, 0, 0)
		m, parts := x.transaction(right, left, kv.Txn{}, puts("k", "v"))
		x.expect(kv.CodeOK, left, parts[1])
		ahead := x.wall/1000 + lead
		decision := twophase.Notice{Link: twophase.Link{ID: m.ID(), From: string(right), To: string(left)}, Kind: twophase.CommitThen, Second: ahead}
		x.batch(x.next(pbft.ClusterKeyspace, 1, control.EncodeOp(1, &control.Notify{List: []twophase.Notice{decision}})))
		_, parts = x.transaction(left, right, kv.Txn{Then: []kv.Op{get("k")}}, puts("k", "copy"))
		x.expect(kv.CodeOK, left, parts[0])
		x.expect(kv.CodeOK, right, parts[1])
		if got := x.lastWriter(right).Second; (got == ahead) != spreads {
			t.Errorf("after a decision of second %d, which is %d s ahead, another keyspace dates a part %d", ahead, lead, got)
		}
	}
}

func TestBothBranchesOfAPartNameTheClientAndTheUser(t *testing.T) {
	x, key := newTable(t, 0, 0), []byte("k")
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: x.client.Public()}},
		{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		x.expect(kv.CodeOK, left, op)
	}
	part := kv.Txn{Compares: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{kv.Put{Key: key}}, Else: []kv.Op{kv.DeleteRange{Interval: kv.Key(key)}}}
	for _, branch := range []string{"then", "else"} {
		_, parts := x.transaction(left, right, part, kv.Txn{})
		x.expect(kv.CodeOK, left, kv.As{User: kv.Root, Op: parts[0]})
		x.expect(kv.CodeOK, right, parts[1])
		if got := x.lastWriter(left); got.Client != kv.WriterKey(x.client.Public()) || got.User != kv.Root {
			t.Errorf("the branch %s names %+v", branch, got)
		}
	}
}
