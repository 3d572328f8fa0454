package revert

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

var write = Options{Write: true}

func TestRevertRestoresTheOldValuesAndCanBeReverted(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 4, nil), func(w *world) {
		good := values{"same": "1", "changed": "1", "deleted": "1", "again": "1", "back": "1"}
		w.write(good)
		at := w.mark()
		w.write(values{"changed": "2", "deleted": "", "again": "", "back": "2", "a-new": "1", "brief": "1"})
		w.write(values{"changed": "3", "again": "2", "back": "1", "brief": ""})
		bad, beforeRevert := w.read(), w.mark()

		p, actions := w.plan(Span{At: at}), values{"changed": "put", "deleted": "put", "again": "put", "a-new": "delete"}
		w.run(p, Options{}, actions)
		w.expect(bad)
		w.run(p, write, actions)
		w.expect(good)
		counts, err := w.target().Run(w.Context(), p, Options{Write: true, Report: func(Result) error { return nil }})
		if w.must(err); counts != (Counts{Done: 4}) {
			w.Errorf("a repetition counts %+v", counts)
		}
		w.run(w.plan(Span{At: beforeRevert}), write, values{"changed": "put", "deleted": "delete", "again": "put", "a-new": "put"})
		w.expect(bad)
	})
}

func TestPrefixAndUntilNarrowARevert(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		w.write(values{"u/hit": "1", "u/twice": "1", "u/after": "1", "u/mended": "1", "other": "1"})
		at := w.mark()
		w.write(values{"u/hit": "2", "u/twice": "2", "u/mended": "2", "other": "2"})
		until := w.mark()
		w.write(values{"u/twice": "3", "u/after": "3", "u/mended": "1"})
		results, after := values{"u/hit": "put", "u/twice": "later"}, values{"u/hit": "1", "u/twice": "3", "u/after": "3", "u/mended": "1", "other": "2"}
		if w.store == nil {
			w.scope.Prefix = []byte("u/")
		} else {
			results["other"], after["other"] = "put", "1"
		}
		w.run(w.plan(Span{At: at, Until: until}), write, results)
		w.expect(after)
	})
}

// Each rival's writes leave a key that the plan would change. The last two leave it as it was at the plan.
var rivals = map[string]struct {
	atPlan string
	writes []string
}{
	"put":            {"bad", []string{"theirs"}},
	"delete":         {"bad", []string{""}},
	"create":         {"", []string{"theirs"}},
	"put-the-same":   {"bad", []string{"bad"}},
	"put-and-delete": {"", []string{"theirs", ""}},
}

func TestNoWriteAfterThePlanIsLost(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"before the look", "before the write"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			inEachKind(t, startCluster(t, 1, nil), func(w *world) { testRivals(w, when == "before the write") })
		})
	}
}

func testRivals(w *world, late bool) {
	good, bad, want, results := values{}, values{"new": "bad"}, values{"new": "theirs"}, values{"new": "changed"}
	writes := map[string][]string{"new": {"theirs"}}
	for key, rival := range rivals {
		good[key], bad[key] = "good", rival.atPlan
		results[key], writes[key] = "changed", rival.writes
		if last := rival.writes[len(rival.writes)-1]; last != "" {
			want[key] = last
		}
	}
	w.write(good)
	at := w.mark()
	w.write(bad)
	p, target := w.plan(Span{At: at}), w.target()
	names := map[string]string{} // by row
	_, err := target.Run(w.Context(), p, Options{Report: func(r Result) error {
		names[string(r.Key)] = nameOf(r.Key, r.Item)
		return nil
	}})
	w.must(err)
	rival := func(row []byte) {
		for _, value := range writes[names[string(row)]] {
			if err := w.tryWrite(names[string(row)], value); err != nil {
				w.Error(err)
			}
		}
	}
	if late {
		target.rows = &racingRows{rows: target.rows, rival: rival}
	} else {
		for row := range names {
			rival([]byte(row))
		}
	}
	got, err := w.tryRun(target, p, w.besideWriters())
	if w.must(err); !maps.Equal(got, results) {
		w.Errorf("the results are %v", got)
	}
	w.expect(want)
}

func TestCompactionCannotTakeThePlansSource(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		w.write(values{"changed": "good", "deleted": "good"})
		at := w.mark()
		w.write(values{"changed": "bad", "deleted": "", "new": "bad"})
		p := w.plan(Span{At: at})
		w.write(values{"deleted": "theirs"})
		w.write(values{"deleted": ""})
		w.compact()
		w.run(p, write, values{"changed": "put", "deleted": "unproven", "new": "delete"})
		w.expect(values{"changed": "good"})
		_, err := w.tryRun(w.target(), p, Options{Write: true, Recreate: true})
		w.must(err)
		w.expect(values{"changed": "good", "deleted": "good"})
		if _, err := w.target().Plan(w.Context(), w.path, Span{At: at}, func(int64) {}); !errors.As(err, new(*client.TimeError)) {
			w.Errorf("a new plan gives %v", err)
		}
		if left, err := Find(w.path, w.scope); left != nil || err != nil {
			w.Errorf("the failed plan has left a file (%v)", err)
		}
	})
}

func TestLeasedKeysAreLeftAndLocksKeepTheirHolder(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	ctx := w.Context()
	grant := func() int64 {
		lease, err := w.client.Grant(ctx, 3600)
		w.must(err)
		return lease.ID
	}
	put := func(key, value string, lease int64) {
		_, _, err := w.client.Put(ctx, kv.Put{Key: []byte(key), Value: []byte(value), Lease: lease})
		w.must(err)
	}
	living, ending := grant(), grant()
	put("had", "good", living)
	put("ended", "good", ending)
	put("has", "good", 0)
	first, err := w.client.Lock(ctx, "lock", grant(), []byte("first"), nil)
	w.must(err)
	at := w.mark()
	w.write(values{"had": "", string(first.Key): ""})
	_, err = w.client.Execute(ctx, kv.Revoke{ID: ending})
	w.must(err)
	put("has", "bad", living)
	second, err := w.client.Lock(ctx, "lock", grant(), []byte("second"), nil)
	w.must(err)

	p, before := w.plan(Span{At: at}), w.read()
	results := values{"had": "leased", "ended": "leased", "has": "leased", string(first.Key): "lock", string(second.Key): "lock"}
	w.run(p, write, results)
	w.expect(before)
	maps.Copy(results, values{"had": "put", "ended": "lease-ended", "has": "put"})
	w.run(p, Options{Leased: true}, results)
	w.run(p, Options{Leased: true, Write: true}, results)
	w.expect(values{"had": "good", "has": "good", string(second.Key): "second"})
	if pairs := w.rows(kv.Prefix([]byte("ha"))); pairs[0].Lease != living || pairs[1].Lease != 0 {
		t.Errorf("the keys lack their old leases: %+v", pairs)
	}
}

func TestTwoRevertsWriteEachKeyOnce(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		good := numbered(40, "good")
		w.write(good)
		at := w.mark()
		w.write(numbered(60, "bad"))
		plans, counts := []*Plan{w.plan(Span{At: at}), w.plan(Span{At: at})}, make([]Counts, 2)
		var runs sync.WaitGroup
		for i, p := range plans {
			runs.Go(func() {
				var err error
				if counts[i], err = w.target().Run(w.Context(), p, Options{Write: true, Report: func(Result) error { return nil }}); err != nil {
					w.Error(err)
				}
			})
		}
		runs.Wait()
		if a, b := counts[0], counts[1]; a.Put+b.Put != 40 || a.Deleted+b.Deleted != 20 || a.Done+b.Done != 60 {
			w.Errorf("the reverts count %+v", counts)
		}
		w.expect(good)
	})
}

func TestPlanSurvivesSplits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := startCluster(t, 1, map[string]string{"rebalance": "on", directory.ShardBytesName: "64KiB"})
	w := newWorld(t, cluster, aTable)
	splitAll := func() {
		before, err := w.table.Shards(w.Context())
		w.must(err)
		fillers := 0
		testcluster.Until(t, "every shard has split", func() bool {
			for range 12 { // the table's random ID places the keys, so any fixed set of them can miss a shard
				fillers++
				w.must(w.tryWrite(fmt.Sprint("filler", fillers), strings.Repeat("x", 2<<10)))
			}
			now, err := w.table.Shards(w.Context())
			w.must(err)
			return !slices.ContainsFunc(now, func(s client.TableShard) bool { return slices.Contains(before, s) })
		})
	}
	good := numbered(30, "good")
	w.write(good)
	at := w.mark()
	bad := numbered(40, "bad")
	for key := range numbered(10, "") {
		bad[key] = ""
	}
	w.write(bad)
	unaware, err := testcluster.Connect(t, cluster.Options).Keyspace(w.scope.Keyspace).Table(w.Context(), w.scope.Table)
	w.must(err)
	w.scope.Prefix = []byte("k")
	early := w.plan(Span{At: at})
	w.write(values{"k0000": "theirs"})
	w.write(values{"k0000": ""})
	splitAll()
	w.table = unaware
	if late := w.plan(Span{At: at}); late.Keys() != 40 || early.Keys() != 40 {
		t.Errorf("the plans before and after the splits have %d and %d keys", early.Keys(), late.Keys())
	}
	results, err := w.tryRun(w.target(), early, write)
	w.must(err)
	got := w.read()
	maps.DeleteFunc(got, func(key, _ string) bool { return key[0] != 'k' })
	if delete(good, "k0000"); results["k0000"] != "changed" || !maps.Equal(got, good) {
		t.Errorf("after the results %v, the keys are %v", results, got)
	}
}

func TestPlanIsBoundToItsClusterAndTable(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aTable)
	w.write(values{"k": "good"})
	at := w.mark()
	w.write(values{"k": ""})
	p, old := w.plan(Span{At: at}), w.target()
	w.must(w.client.DeleteTable(w.Context(), w.scope.Table))
	w.createTable()
	if _, err := w.tryRun(old, p, write); !errors.Is(err, client.ErrNoTable) {
		t.Errorf("a revert whose table is replaced while it runs gives %v", err)
	}
	for cause, other := range map[string]*world{"created again": w, "another cluster": newWorld(t, startCluster(t, 1, nil), aTable)} {
		if _, err := other.tryRun(other.target(), p, Options{Write: true, Recreate: true}); !errors.Is(err, ErrForeignPlan) || !strings.Contains(err.Error(), cause) {
			t.Errorf("want %q, got %v", cause, err)
		}
		other.expect(values{})
	}
}

func TestItemsThatCannotReturnAreListed(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), someItems)
	for key, more := range map[string]attr.Map{
		"expired": {"expires": attr.Int(time.Now().Unix() - 60)},
		"living":  {"expires": attr.Int(time.Now().Unix() + 3600), "n": attr.String("indexed")},
		"refused": {"n": attr.Int(7)},
	} {
		more["id"], more["v"] = attr.String(key), attr.String("good")
		w.must(w.writeItem(key, more))
	}
	at := w.mark()
	w.write(values{"expired": "", "living": "", "refused": ""})
	definition, err := w.store.Alter(w.Context(), w.scope.Table, func(t *schema.Table) error {
		key := schema.Key{Partition: []schema.Attribute{{Name: "n", Type: attr.TypeString}}}
		t.Indexes = append(t.Indexes, schema.Index{Name: "by-n", ID: "BBBBBBBB", Key: key, Projection: schema.All, State: schema.Creating})
		return nil
	})
	w.must(err)
	_, _, err = w.table.Raw().Delete(w.Context(), kv.DeleteRange{Interval: schema.Fences}) // as the gateways' task does
	w.must(err)
	p, results := w.plan(Span{At: at}), values{"expired": "expired", "living": "put", "refused": "index"}
	w.run(p, Options{}, results)
	w.run(p, write, results)
	w.expect(values{"living": "good"})
	if now, err := w.store.Describe(w.Context(), w.scope.Table); err != nil || now.Version != definition.Version {
		t.Errorf("the revert has changed the schema (%v)", err)
	}
}

func TestTableOfANewerReleaseIsRefused(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), someItems)
	_, _, err := w.table.Raw().Put(w.Context(), kv.Put{Key: schema.Row, Value: fmt.Appendf(nil, `{"format": %d, "version": "v"}`, schema.StreamFormat+1)})
	w.must(err)
	w.store = nil // the command cannot decode that schema
	if _, err := w.target().Plan(w.Context(), "", Span{At: w.mark()}, func(int64) {}); err == nil || !strings.Contains(err.Error(), "a newer release") {
		t.Errorf("the plan gives %v", err)
	}
}

func TestDeleteOfManyPagesAndBatchesIsReverted(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	good := numbered(batchKeys+100, strings.Repeat("good", 1<<10))
	w.write(good)
	at := w.mark()
	_, _, err := w.client.Delete(w.Context(), kv.DeleteRange{Interval: allKeys})
	w.must(err)
	w.write(values{"new": "bad"})
	pages := 0
	p, err := w.target().Plan(w.Context(), "", Span{At: at}, func(int64) { pages++ })
	w.must(err)
	defer p.Close()
	if pages < 3 {
		t.Errorf("the history has only %d pages", pages)
	}
	_, err = w.tryRun(w.target(), p, write)
	w.must(err)
	w.expect(good)
}

// BenchmarkRevert plans and reverts 1,000 keys in tables of two sizes. Its time should not depend on the size.
func BenchmarkRevert(b *testing.B) {
	const changed = 1000
	for _, size := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint("keys=", size), func(b *testing.B) {
			w := newWorld(b, startCluster(b, 1, nil), aTable)
			put := func(step int, value string) {
				puts := make([]kv.Put, 0, size/step)
				for i := 0; i < size; i += step {
					puts = append(puts, kv.Put{Key: fmt.Appendf(nil, "key%07d", i), Value: []byte(value)})
				}
				for chunk := range slices.Chunk(puts, 8192) {
					w.must(errors.Join(w.table.Raw().PutAll(w.Context(), chunk)...))
				}
			}
			put(1, "a good value")
			for b.Loop() {
				b.StopTimer()
				at := w.mark()
				put(size/changed, "a bad value")
				b.StartTimer()
				p, err := w.target().Plan(w.Context(), w.path, Span{At: at}, func(int64) {})
				w.must(err)
				counts, err := w.target().Run(w.Context(), p, Options{Write: true, Report: func(Result) error { return nil }})
				w.must(errors.Join(err, p.Remove()))
				if p.Close(); counts != (Counts{Put: changed}) {
					b.Fatalf("the revert counts %+v", counts)
				}
			}
		})
	}
}
