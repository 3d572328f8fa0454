package records

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// leasedTable has a shard for each first byte of a key. A lease works only in the shard that has granted it.
type leasedTable struct {
	mu       sync.Mutex
	ends     map[shardLease]time.Time
	held     map[int64]int        // puts, by lease
	keys     map[string]time.Time // when each expires
	putDelay time.Duration
	refusals []error // of the next grants
	split    bool    // the loader knows the shards; it learns them from the first put
}

func newLeasedTable() *leasedTable {
	return &leasedTable{ends: map[shardLease]time.Time{}, held: map[int64]int{}, keys: map[string]time.Time{}, split: true}
}

func (f *leasedTable) shardOf(key []byte) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.split {
		return 0
	}
	return int(key[0])
}

func (f *leasedTable) grant(_ context.Context, key []byte, ttl int64) (id int64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.refusals) > 0 {
		err, f.refusals = f.refusals[0], f.refusals[1:]
		return 0, err
	} else if ttl > kv.MaxTTL {
		return 0, kv.CodeTTLTooLarge
	}
	id = int64(len(f.ends) + 1)
	f.ends[shardLease{int(key[0]), id}] = time.Now().Add(time.Duration(max(ttl, kv.MinTTL)) * time.Second)
	return id, nil
}

func (f *leasedTable) putAll(_ context.Context, ops []kv.Put) []error {
	<-time.After(f.putDelay)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.split = true
	errs := make([]error, len(ops))
	for i, op := range ops {
		if end := f.ends[shardLease{int(op.Key[0]), op.Lease}]; op.Lease == 0 || end.After(time.Now()) {
			f.keys[string(op.Key)] = end
			f.held[op.Lease]++
		} else {
			errs[i] = kv.CodeLeaseNotFound
		}
	}
	return errs
}

// load loads the keys in want, each with its time.
func (f *leasedTable) load(t *testing.T, want map[string]time.Time) (Result, error) {
	var text []byte
	for key, expires := range want {
		text = AppendExpiring(text, []byte(key), nil, expires)
	}
	j := testLoader(nil, nil)
	j.Loader = NewTableLoader(f.putAll, f.shardOf, time.Minute)
	j.Loader.Grant = f.grant
	return j.Run(t.Context(), strings.NewReader(string(text)))
}

func TestLoadedKeysShareLeasesAndExpireOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 20_000
		<-time.After(300 * time.Millisecond) // off a whole second
		f, now, want := newLeasedTable(), time.Now(), map[string]time.Time{"a-permanent": {}}
		want["a-distant"] = now.AddDate(9, 0, 0)
		f.split = false
		for i := range keys {
			left := []time.Duration{time.Second + time.Duration(i)*time.Millisecond, 24*time.Hour + time.Duration(i)*time.Second}[i/2%2]
			want[fmt.Sprint("ab"[i%2:], i)] = now.Add(left)
		}
		if r, err := f.load(t, want); err != nil || r.Loaded != keys+2 {
			t.Fatal(r, err)
		}
		for key, expires := range want {
			got, ok := f.keys[key]
			if late := got.Sub(expires); !ok || late < 0 || late > min(max(expires.Sub(now)/100, 0), time.Hour)+2*time.Second {
				t.Fatalf("%s expires at %v, want %v", key, got, expires)
			}
		}
		for id, puts := range f.held {
			if puts > putsPerLease {
				t.Errorf("lease %d has %d keys", id, puts)
			}
		}
		if len(f.ends) > keys/40 {
			t.Errorf("%d keys took %d leases", keys, len(f.ends))
		}
	})
}

func TestLoadLeavesOutWhatHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, now := newLeasedTable(), time.Now()
		f.putDelay = 5 * time.Second
		r, err := f.load(t, map[string]time.Time{"before": now.Add(-time.Hour), "meanwhile": now.Add(time.Second), "later": now.Add(time.Hour),
			"beyond the longest TTL": now.AddDate(5000, 0, 0)})
		if err != nil || r.String() != "loaded 2 pairs, left out 2 that have expired" || len(f.keys) != 2 || f.keys["later"].IsZero() {
			t.Errorf("%v, %v; stored %v", r, err, f.keys)
		}
	})
}

func TestLoadStoresNoKeyWithoutItsLease(t *testing.T) {
	f, want := newLeasedTable(), map[string]time.Time{"k": time.Now().Add(time.Hour)}
	f.refusals = []error{&advice.Error{Outcome: session.OutcomeUnknown}, advice.Refuse("make room", "no space")}
	_, err := f.load(t, want)
	if len(f.keys) != 0 || err == nil || !strings.HasSuffix(err.Error(), "make room; to resume, run `tagma load in.jsonl --from-line 1`") {
		t.Errorf("%v; stored %v", err, f.keys)
	}
}

func TestExpiriesReadEachLeaseOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		down := errors.New("no quorum")
		e := Expiries{ShardOf: func(key []byte) int { return int(key[0]) }, TimeToLive: func(_ context.Context, key []byte, id int64) (time.Duration, error) {
			reads.Add(1)
			<-time.After(time.Second)
			switch id {
			case 2:
				return 0, kv.CodeLeaseNotFound
			case 3:
				return 0, down
			}
			return time.Duration(key[0]) * time.Hour, nil
		}}
		pair := func(key string, lease int64) kv.KV { return kv.KV{Key: []byte(key), Lease: lease} }
		answered := time.Now().Add(time.Second)
		want := []time.Time{{}, answered.Add('a' * time.Hour), answered.Add('a' * time.Hour), answered.Add('b' * time.Hour), answered}
		for range 2 {
			got, err := e.Of(t.Context(), []kv.KV{pair("a0", 0), pair("a1", 1), pair("a2", 1), pair("b1", 1), pair("b2", 2)})
			if err != nil || fmt.Sprint(got) != fmt.Sprint(want) || reads.Load() != 3 {
				t.Errorf("%v, %v after %d reads", got, err, reads.Load())
			}
		}
		if _, err := e.Of(t.Context(), []kv.KV{pair("a", 3)}); !errors.Is(err, down) {
			t.Errorf("a failed read gives %v", err)
		}
	})
}
