package live

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	restoreAccounts = 1000
	restoreCallers  = 16
	// Marks are keys in every shard whose values say whether they are from the backup.
	markPrefix             = "~mark/"
	marks                  = 256
	savedMark, changedMark = "saved", "changed"
	changedRecords         = 300 // are overwritten, deleted or added after the backup
	// Except around the switch, one caller transfers and one takes snapshots. After each call they
	// rest for this multiple of its time, which leaves a slow machine to the restore.
	calmFactor = 5
)

// restoreBooks uses a table that is being restored, and judges what its snapshots hold.
type restoreBooks struct {
	bankClient
	saved, changed map[string]string // all keys but the accounts: in the backup, and before a restore

	reading   sync.Mutex // orders the snapshots, and guards the next two
	restored  bool       // a snapshot has had the backup's data since the last change
	snapshots [2]int     // of old and of restored data, since start

	// acknowledged counts the transfers that began after the last restore was seen, or after the backup.
	acknowledged atomic.Pointer[atomic.Int64]
	transfers    atomic.Int64 // since start
}

func markKey(n int) []byte { return fmt.Appendf(nil, "%s%03d", markPrefix, n) }

// open adds the accounts and the marks to a table that has the records.
func (b *restoreBooks) open(ctx context.Context, records []byte) (err error) {
	if b.saved, err = decodeRecords(records); err != nil {
		return err
	}
	b.acknowledged.Store(new(atomic.Int64))
	return cmp.Or(model.OpenAccounts(ctx, b.table, restoreAccounts), b.put(ctx, b.saved, savedMark, nil))
}

// put gives a value to the marks and some other keys, in the table and in its model.
func (b *restoreBooks) put(ctx context.Context, want map[string]string, value string, keys []string) error {
	for n := range marks {
		keys = append(keys, string(markKey(n)))
	}
	var puts []kv.Put
	for _, key := range keys {
		want[key], puts = value, append(puts, kv.Put{Key: []byte(key), Value: []byte(value)})
	}
	return cmp.Or(b.table.PutAll(ctx, puts)...)
}

// change makes every shard differ from the backup. Nothing else may use the table meanwhile.
func (b *restoreBooks) change(ctx context.Context) error {
	b.changed, b.restored = maps.Clone(b.saved), false
	keys := slices.Collect(maps.Keys(b.saved)) // in a random order
	deleted, written := keys[:changedRecords/3], slices.Clone(keys[changedRecords/3:2*changedRecords/3])
	for _, key := range deleted {
		delete(b.changed, key)
		written = append(written, "~added/"+key)
	}
	_, err := closedLoop(ctx, len(deleted), func(n int) bool { return n < len(deleted) }, func(n int) error {
		_, _, err := b.table.Delete(ctx, kv.DeleteRange{Interval: kv.Key([]byte(deleted[n]))})
		return err
	})
	if err = cmp.Or(err, b.put(ctx, b.changed, changedMark, written)); err != nil {
		return err
	}
	marked := map[int]bool{}
	for n := range marks {
		marked[b.table.ShardOf(markKey(n))] = true
	}
	if shards := len(b.table.Keyspaces()); len(marked) < shards {
		return fmt.Errorf("only %d of %d shards have a mark", len(marked), shards)
	}
	return nil
}

// start runs transfers and snapshots, without pauses while critical is set. It calls fail with a
// violation. The result stops them, and returns their counts.
func (b *restoreBooks) start(ctx context.Context, fail func(error), critical *atomic.Bool) (stop func() string) {
	b.snapshots = [2]int{}
	b.transfers.Store(0)
	calling, end := context.WithCancel(ctx)
	var callers sync.WaitGroup
	repeat := func(whenCalm bool, call func(context.Context) error) {
		for due := time.Now(); sleep(calling, 20*time.Millisecond); {
			if !critical.Load() && (!whenCalm || time.Now().Before(due)) {
				continue
			}
			began := time.Now()
			bounded, cancel := context.WithTimeout(ctx, snapshotTime)
			if v, violated := errors.AsType[*model.Violation](call(bounded)); violated {
				fail(v)
			}
			cancel()
			due = time.Now().Add(calmFactor * time.Since(began))
		}
	}
	for n := range restoreCallers {
		callers.Go(func() { repeat(n == 0, b.transfer) })
	}
	callers.Go(func() { repeat(true, func(ctx context.Context) error { _, err := b.check(ctx, false); return err }) })
	return func() string {
		end()
		callers.Wait()
		return fmt.Sprintf("transfers=%d old_snapshots=%d restored_snapshots=%d", b.transfers.Load(), b.snapshots[0], b.snapshots[1])
	}
}

func (b *restoreBooks) transfer(ctx context.Context) error {
	acknowledged := b.acknowledged.Load()
	_, err := model.Transfer(ctx, b.table, restoreAccounts)
	if err == nil {
		acknowledged.Add(1)
		b.transfers.Add(1)
	}
	return err
}

// awaitProgress requires that a snapshot and a transfer succeed.
func (b *restoreBooks) awaitProgress(ctx context.Context) error {
	return model.Patience(patience).Require(ctx, model.WayBack, "using the table", func() error {
		if _, err := b.check(ctx, false); err != nil {
			return err
		}
		return b.transfer(ctx)
	})
}

// compare requires that the whole table has the restored data, or else the old data.
func (b *restoreBooks) compare(ctx context.Context, finished bool) error {
	return model.Patience(patience).Require(ctx, model.WayBack, "reading the table", func() error {
		restored, err := b.check(ctx, true)
		if err == nil && restored != finished {
			return model.Outcomes.Violated("the table has the backup's data: %t; the restore has finished: %t", restored, finished)
		}
		return err
	})
}

// check judges a snapshot of the accounts and the marks, or of the whole table.
func (b *restoreBooks) check(ctx context.Context, whole bool) (restored bool, _ error) {
	b.reading.Lock()
	defer b.reading.Unlock()
	acknowledged := b.acknowledged.Load().Load()
	s, err := b.table.Snapshot(ctx)
	intervals := []kv.Interval{kv.Prefix([]byte(markPrefix)), kv.Prefix([]byte(model.MoneyPrefix))}
	if whole {
		intervals = []kv.Interval{allKeys}
	}
	var money model.Books
	found := map[string]string{}
	for i := 0; err == nil && i < len(intervals); i++ {
		err = s.Pages(ctx, kv.Range{Interval: intervals[i]}, func(page kv.RangeReply, _ int64) error {
			for _, pair := range page.KVs {
				if bytes.HasPrefix(pair.Key, []byte(model.MoneyPrefix)) {
					money.Add(pair)
				} else {
					found[string(pair.Key)] = string(pair.Value)
				}
			}
			return nil
		})
	}
	if err == nil {
		err = b.judge(found, whole, money, int(acknowledged))
	}
	return b.restored, err
}

func (b *restoreBooks) judge(found map[string]string, whole bool, money model.Books, acknowledged int) error {
	if !b.restored && found[string(markKey(0))] == savedMark {
		b.restored, acknowledged = true, 0
		b.acknowledged.Store(new(atomic.Int64))
	}
	want, kind, keys := b.changed, 0, marks
	if b.restored {
		want, kind = b.saved, 1
	}
	for key, value := range found {
		if right, exists := want[key]; !exists || value != right {
			return model.Atomicity.Violated("a snapshot has %.80q in key %q, where the %s table has %.80q", value, key, want[string(markKey(0))], right)
		}
	}
	if whole {
		keys = len(want)
	}
	if len(found) != keys {
		return model.Durability.Violated("a snapshot has %d of %d keys", len(found), keys)
	}
	if err := money.Check(restoreAccounts, acknowledged); err != nil {
		return model.Atomicity.Violated("a snapshot is wrong: %v", err)
	}
	b.snapshots[kind]++
	return nil
}
