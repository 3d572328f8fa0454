package host

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// storeAt returns a lone replica of the store, and a function that executes one operation.
func storeAt(t *testing.T, version int) (*lone, func(kv.Op) kv.Result) {
	l, number := newLone(t), uint64(0)
	l.host.exec.Machine, l.host.exec.Founded = kv.Machine{}, version
	return l, func(op kv.Op) kv.Result {
		t.Helper()
		number++
		reply := l.ask(l.request(1, number, number-1, string(op.Encode())))
		results, err := message.DecodeResults(reply.Result, 1)
		if err != nil {
			t.Fatalf("%T: status %d", op, reply.Status)
		}
		result, err := kv.DecodeResult(results[0])
		if err != nil {
			t.Fatalf("%T: %v", op, err)
		}
		return result
	}
}

func TestDropFinishesWithoutRequests(t *testing.T) {
	for _, lock := range []bool{true, false} {
		l, run := storeAt(t, protocol.Newest)
		for batch := range exec.DeleteRows / kv.MaxTxnOps { // two rows for each key
			var puts kv.Txn
			for i := range kv.MaxTxnOps {
				puts.Then = append(puts.Then, kv.Put{Key: fmt.Append(nil, batch, "/", i)})
			}
			run(puts)
		}
		before := run(kv.Access{Do: kv.UserAdd, User: "ann"}).Revision
		read := l.request(2, 1, 0, string(kv.Range{Interval: kv.Prefix([]byte("1/"))}.Encode()))
		if reply := l.ask(read); len(reply.Result) <= exec.KeptResult {
			t.Fatalf("the ordered read has %d bytes", len(reply.Result))
		}
		l.host.DiskFull(true)
		if run(kv.Drop{Revision: before - 1, Lock: lock}).Reply.(kv.TxnReply).Succeeded || !run(kv.Drop{Revision: before, Lock: lock}).Reply.(kv.TxnReply).Succeeded {
			t.Fatal("the revision does not decide whether the keyspace is dropped")
		}
		hash, rows, defragments := sha256.Sum256([]byte("space")), 0, false
		for range 100 {
			l.wall += 10
			l.round()
			defragments = defragments || l.host.defrag.includes(hash)
		}
		end := rowKey("")
		end[len(end)-1]++
		l.host.state.Rows.Scan(rowKey(""), end, false, func([]byte, int, func() []byte) bool { rows++; return true })
		if k := l.host.exec.Describe(hash); k.Bytes != 0 || k.Deleting || rows != 1 || !defragments || l.host.exec.Due(0) != 0 || l.host.Due() < l.host.wall+l.host.exec.Sessions.Expiry/2 {
			t.Fatalf("%d rows remain of %+v; defragmented: %v; due at %d", rows, k, defragments, l.host.Due())
		}
		l.host.DiskFull(false)
		if reply := l.ask(read); reply.Status != message.TooOld || len(reply.Result) > 0 {
			t.Errorf("a session still has %d bytes of the deleted keys, with status %d", len(reply.Result), reply.Status)
		}
		status, put := run(kv.Access{Do: kv.AccessStatus}), run(kv.Put{Key: []byte("late")})
		if status.Revision <= before || status.Reply.(kv.AccessReply).Dropped() != lock || (put.Code == kv.CodeNoUser) != lock {
			t.Errorf("lock %v: after revision %d the status is %+v, and a put gets %v", lock, before, status, put.Code)
		}
	}
}

func TestDropNeedsRootAndProtocol3(t *testing.T) {
	_, run := storeAt(t, protocol.V3-1)
	if code := run(kv.Drop{}).Code; code != kv.CodeMalformed {
		t.Errorf("protocol 2 answers %v", code)
	}
	l, run := storeAt(t, protocol.Newest)
	secret := kv.Secret{Key: l.client.Public()}
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: "ann", Secret: secret}, {Do: kv.UserAdd, User: kv.Root, Secret: secret},
		{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		run(op)
	}
	for _, x := range []struct {
		user string
		want kv.Code
	}{{"", kv.CodeNoUser}, {"ann", kv.CodeDenied}, {kv.Root, kv.CodeOK}} {
		if code := run(kv.As{User: x.user, Op: kv.Drop{Lock: true}}).Code; code != x.want {
			t.Errorf("user %q: %v, want %v", x.user, code, x.want)
		}
	}
}

func TestFullDiskTakesFewDropsOfEmptyKeyspaces(t *testing.T) {
	for _, x := range []struct {
		admitted int
		op       kv.Op
		want     message.ReplyStatus
	}{
		{maxEmptyDrops - 1, kv.Drop{Lock: true}, message.Done},
		{maxEmptyDrops, kv.Drop{Lock: true}, message.NoSpace},
		{0, kv.DeleteRange{Interval: kv.Prefix([]byte("k"))}, message.NoSpace},
	} {
		l, _ := storeAt(t, protocol.Newest)
		l.host.DiskFull(true)
		l.host.emptyDrops = x.admitted
		if status := l.ask(l.request(1, 1, 0, string(x.op.Encode()))).Status; status != x.want || status == message.Done && l.host.emptyDrops != x.admitted+1 {
			t.Errorf("%+v: status %d after %d drops", x, status, l.host.emptyDrops)
		}
	}
}

// A client that retries in its session uses up nothing, but new sessions in empty keyspaces are bounded [I7].
func TestFullDiskTakesWithdrawalsInEmptyKeyspaces(t *testing.T) {
	l, _ := storeAt(t, protocol.Newest)
	l.host.DiskFull(true)
	l.host.withdrawals = maxWithdrawals - 1
	for _, x := range []struct {
		session       byte
		number, acked uint64
		want          message.ReplyStatus
	}{{1, 1, 0, message.Done}, {1, 2, 1, message.Done}, {1, 20, 2, message.NoSpace}, {2, 1, 0, message.NoSpace}} {
		if status := l.ask(l.request(x.session, x.number, x.acked)).Status; status != x.want {
			t.Errorf("%+v: status %d", x, status)
		}
	}
}
