package kv_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// searchedRows is a replica that remembers what its indexed reads have found.
type searchedRows struct {
	*memRows
	scope  readindex.Scope
	passed int
}

func (r *searchedRows) ReadScope() *readindex.Scope { return &r.scope }

func (r *searchedRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.memRows.Scan(lo, hi, func(key, value []byte) bool {
		r.passed++
		return yield(key, value)
	})
}

func (r *searchedRows) read(op kv.Op) []byte {
	r.passed, r.scope.Found, r.scope.Spent = 0, nil, func() bool { return false }
	result, _, _ := kv.Machine{}.Read(r, machine.Call{Protocol: protocol.Newest, Op: op.Encode()})
	r.scope.Changes = readindex.WithChanges(r.scope.Changes, r.scope.Found)
	return result
}

func writeKey(rows *memRows, op kv.Op) int64 {
	kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: op.Encode()})
	return int64(kv.Machine{}.Version(rows))
}

func changesIn(prefix string, from, to int64) kv.KeyChanges {
	return kv.KeyChanges{Changes: kv.Changes{From: kv.Position{Revision: from}, To: to, PrevKV: true}, Keys: kv.Prefix([]byte(prefix))}
}

func TestAnIndexedReadOfChangesDoesNotDependOnWhatIsRemembered(t *testing.T) {
	random, rows := rand.New(rand.NewPCG(1, 2)), &memRows{}
	warm, recalled := &searchedRows{memRows: rows}, 0
	for step := range 1500 {
		key := fmt.Appendf(nil, "%c%03d", "abbbbbbccccccccccccccccccccccccc"[random.IntN(32)], random.IntN(400))
		var op kv.Op = kv.Put{Key: key, Value: make([]byte, random.IntN(300))}
		if key[0] == 'a' && step%2 == 0 { // pages end among these
			op = kv.Put{Key: key, Value: make([]byte, 300<<10)}
		} else if step%7 == 0 {
			op = kv.DeleteRange{Interval: kv.Prefix(key[:3])}
		}
		now := writeKey(rows, op)
		if step%10 != 0 {
			continue
		}
		from := 1 + random.Int64N(now)
		read := changesIn([]string{"a", "b", "b", "b1", "d"}[random.IntN(5)], from, from+random.Int64N(now-from+1))
		cold := &searchedRows{memRows: rows}
		want, _, _ := kv.Machine{}.Read(rows, machine.Call{Protocol: protocol.Newest, Op: read.Encode()})
		if !bytes.Equal(cold.read(read), want) || !bytes.Equal(warm.read(read), want) {
			t.Fatalf("step %d: the answers to %+v differ", step, read)
		}
		if warm.passed < cold.passed {
			recalled++
		}
	}
	if recalled < 10 {
		t.Errorf("only %d reads gained from earlier ones", recalled)
	}
}

func TestWatchersThatCatchUpCauseOneSearch(t *testing.T) {
	const keys, others = 2000, 1000
	rows := &memRows{}
	var from, now int64
	for i := range keys {
		from = writeKey(rows, kv.Put{Key: fmt.Appendf(nil, "large/%04d", i)})
	}
	for i := range others {
		now = writeKey(rows, kv.Put{Key: fmt.Appendf(nil, "other/%04d", i)})
	}
	r := &searchedRows{memRows: rows}
	if r.read(changesIn("large/0001", 1, now)); r.passed > 300 {
		t.Errorf("the read of one key passes %d rows", r.passed)
	}
	if r.read(changesIn("large/", from, now)); r.passed < others || r.passed > 2*others {
		t.Errorf("the first read passes %d rows", r.passed)
	}
	for i := range int64(5) {
		now = writeKey(rows, kv.Put{Key: []byte("large/last")})
		result, err := kv.DecodeResult(r.read(changesIn("large/", from-i, now)))
		if err != nil || len(result.Reply.(kv.ChangesReply).Events) != int(2*i+2) || r.passed > 30 {
			t.Fatalf("read %d passes %d rows, and finds %+v, %v", i, r.passed, result, err)
		}
	}
}
