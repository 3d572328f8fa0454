package exec

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

func TestScanWaitsOnlyForEarlierLocksAndReservesNothing(t *testing.T) {
	x, all := newTable(t, 0, 0), kv.Range{Interval: kv.Prefix([]byte("k"))}
	x.lock(left, kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("k-read"))}, Then: puts("outside", "").Then})
	if _, ran := x.expect(kv.CodeOK, left, kv.Scan{Op: all}).Reply.(kv.RangeReply); !ran {
		t.Fatal("a scan waits for a read lock, or for a key outside its range")
	}
	var earlier []func()
	for _, key := range []string{"k5", "k6"} {
		x.wall++
		earlier = append(earlier, x.lock(left, puts(key, "")))
	}
	scan := kv.Scan{Op: all, Ticket: x.expect(kv.CodeOK, left, kv.Scan{Op: all}).Reply.(kv.ScanReply).Ticket}
	for i, commit := range earlier {
		if _, answered := x.try(left, scan); answered {
			t.Fatal("a scan passes a transaction that may have been acknowledged before it")
		}
		x.wall++
		x.lock(left, puts(fmt.Sprint("k", i), ""))
		commit()
	}
	if found := x.expect(kv.CodeOK, left, scan).Reply.(kv.RangeReply); found.Count != 2 {
		t.Errorf("the scan finds %+v", found)
	}
	if counts := x.Transactions(); counts.Waits != 2 || counts.ScanWaits != 2 {
		t.Errorf("the ledger has counted %+v", counts)
	}
}

func TestScanEndsAnAbandonedLock(t *testing.T) {
	x, scan := newTable(t, 0, 0), kv.Scan{Op: kv.Barrier{Keys: kv.Prefix([]byte("k"))}}
	x.expect(kv.CodeOK, right, puts("other", ""))
	x.lock(left, puts("k", ""))
	scan.Ticket = x.expect(kv.CodeOK, left, scan).Reply.(kv.ScanReply).Ticket
	x.wall += twophase.Patience
	x.try(left, scan)
	x.expect(kv.CodeOK, left, scan)
}

func TestReadPartWaitsForWritersAndLocksNothing(t *testing.T) {
	x, read := newTable(t, 0, 0), kv.ReadPart{Part: kv.Txn{Else: []kv.Op{get("k")}}}
	check := kv.ReadPart{Part: read.Part, Since: x.expect(kv.CodeOK, left, read).Revision}
	commit := x.lock(left, puts("k", ""))
	for _, op := range []kv.ReadPart{read, check} {
		if _, answered := x.try(left, op); answered {
			t.Errorf("I21: %+v passes a write lock", op)
		}
	}
	commit()
	if x.expect(kv.CodeOK, left, check).Reply.(kv.TxnReply).Succeeded {
		t.Error("I21: the check misses a commit")
	}
	x.lock(left, puts("k", ""))
}

func TestReadPartNoticesEveryChange(t *testing.T) {
	put, remove := puts("missing", ""), kv.DeleteRange{Interval: kv.Key([]byte("missing"))}
	for name, c := range map[string]struct {
		between []kv.Op
		holds   bool
	}{
		"another key":              {[]kv.Op{puts("other", "")}, true},
		"an earlier compaction":    {[]kv.Op{kv.Compact{Revision: 4}}, true},
		"a put":                    {[]kv.Op{puts("present", "")}, false},
		"a delete":                 {[]kv.Op{kv.DeleteRange{Interval: kv.Key([]byte("present"))}}, false},
		"a key that came and went": {[]kv.Op{put, remove}, false},
		"a compacted tombstone":    {[]kv.Op{put, remove, puts("other", ""), kv.Compact{Revision: 7}}, false},
		"a deletion":               {[]kv.Op{kv.Drop{}}, false},
	} {
		x := newTable(t, 0, 0)
		for _, op := range []kv.Op{put, remove, puts("present", "")} {
			x.expect(kv.CodeOK, left, op)
		}
		op := kv.ReadPart{Part: kv.Txn{Compares: []kv.Compare{kv.Absent(remove.Key)}, Then: []kv.Op{get("present")}}}
		op.Since = x.expect(kv.CodeOK, left, op).Revision
		for _, change := range c.between {
			x.expect(kv.CodeOK, left, change)
		}
		x.finish()
		if holds := x.expect(kv.CodeOK, left, op).Reply.(kv.TxnReply).Succeeded; holds != c.holds {
			t.Errorf("I21: after %s, the check holds: %t", name, holds)
		}
	}
}

// The restored version of the key is older than the one that was read.
func TestReadPartNoticesARestore(t *testing.T) {
	l, op := newRestoring(t), kv.ReadPart{Part: kv.Txn{Then: []kv.Op{get("key")}}}
	read, _ := l.kv(op)
	op.Since = read.Revision
	l.step(l.operator, l.begin, "")
	l.load(l.pages)
	l.do(control.RestoreFinish, "")
	if check, _ := l.kv(op); check.Reply.(kv.TxnReply).Succeeded {
		t.Error("I21: the check misses a restore")
	}
}
