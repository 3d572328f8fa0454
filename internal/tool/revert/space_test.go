package revert

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// setQuota waits until a put has the wanted result. The key of that put must not be in a plan.
func (w *world) setQuota(value string, want error) { w.setQuotaOf("probe", value, want) }

// setQuotaOf waits until a put of a key shows the quota.
func (w *world) setQuotaOf(key, value string, want error) {
	w.cluster.Submit(testcluster.Admin(w, w.cluster.Options), &directory.Configure{Name: "keyspace-quota", Value: value})
	testcluster.Until(w, "the quota applies", func() bool { return errors.Is(w.tryWrite(key, "1"), want) })
}

func (w *world) runWithoutSpace(p *Plan, o Options, deleted, withheld int64) *SpaceError {
	w.Helper()
	_, err := w.tryRun(w.target(), p, o)
	full, ok := errors.AsType[*SpaceError](err)
	if !ok || !errors.Is(err, client.ErrQuota) || full.Deleted != deleted || full.Withheld != withheld {
		w.Fatalf("the run gives %#v (%[1]v), want a SpaceError with %d deleted and %d withheld", err, deleted, withheld)
	}
	return full
}

func TestDeletesGoFirstAndTheCompactionLeavesNothingUnproven(t *testing.T) {
	t.Parallel()
	for _, k := range []kind{aKeyspace, aTable, someItems} {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, startCluster(t, 1, nil), k)
			w.write(values{"deleted": "good", "theirs": "good", "changed": "good", "other": "1", "probe": "1"})
			at := w.mark()
			w.write(values{"deleted": "", "theirs": "", "changed": "bad"})
			w.write(numbered(20, "junk"))
			p, err := w.target().Plan(t.Context(), w.path, Span{At: at}, func(int64) {})
			w.must(err)
			w.write(values{"theirs": "new"})
			w.write(values{"theirs": ""})
			w.setQuota("1", client.ErrQuota)
			full := w.runWithoutSpace(p, w.besideWriters(), 20, 0)
			w.expect(values{"changed": "bad", "other": "1", "probe": "1"})
			p.Close()

			w.write(values{"other": ""}) // the quota allows no put
			for _, x := range full.Compactions {
				w.must(w.client.Keyspace(x.Keyspace).Compact(t.Context(), x.Revision))
			}
			w.setQuota("0", nil)
			p, err = Find(w.path, w.scope)
			w.must(err)
			defer p.Close()
			want := values{"deleted": "put", "changed": "put", "theirs": "unproven"}
			for key := range numbered(20, "") {
				want[key] = "done"
			}
			w.run(p, w.besideWriters(), want)
		})
	}
}

func TestPrintedCommandsUndoAFloodAtTheQuota(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	binary := testcluster.Tagma(t)
	for _, k := range []kind{aKeyspace, aTable} {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			undoFlood(newWorld(t, startCluster(t, 1, nil), k).command(binary))
		})
	}
}

// undoFlood lets somebody write to the shard of a missing key between the revert's stop and the compaction.
// All keys are in one route, so that the quota splits no shard.
func undoFlood(c command) {
	c.write(values{"app/config": "good", "app/other": "1", "app/probe": "1"})
	at := c.mark()
	c.write(values{"app/config": ""})
	junk := values{}
	for key, value := range numbered(200, strings.Repeat("x", 2000)) {
		junk["app/"+key] = value
	}
	c.write(junk)
	p, err := c.target().Plan(c.Context(), c.path, Span{At: at}, func(int64) {})
	c.must(err)
	p.Close()
	c.setQuotaOf("app/probe", "64KiB", client.ErrQuota)
	out := c.expectExit(3, "deleted to make space: 200", "revert --yes --at "+at.Format(time.RFC3339))
	c.write(values{"app/other": ""}) // the quota allows no put

	_, steps, _ := strings.Cut(out, "free the space with")
	steps, cancel, _ := strings.Cut(steps, "give it up with")
	if !strings.Contains(cancel, "loses the remaining old values") {
		c.Errorf("the offer to cancel is %q", cancel)
	}
	for _, next := range strings.Split(steps, "`tagma ")[1:] {
		next, _, _ = strings.Cut(next, "`")
		c.cli.Expect(0, "", strings.Fields(next)...)
	}
	c.expect(values{"app/config": "good", "app/probe": "1"})
}

func TestLackOfSpaceSplitsNoTransaction(t *testing.T) {
	t.Parallel()
	for name, others := range map[string]int{"at once": 0, "one by one": 140} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
			w.write(values{"old-name": "v", "probe": "1"})
			at := w.mark()
			w.must(w.tryTransact(values{"old-name": "", "new-name": "v"}))
			kept := w.flood(others, "junk")
			w.write(values{"alone": "junk"})
			p := w.plan(Span{At: at})
			w.setQuota("1", client.ErrQuota)
			_ = w.runWithoutSpace(p, write, 1, int64(others)+1)
			maps.Copy(kept, values{"new-name": "v", "probe": "1"})
			w.expect(kept)
			_ = w.runWithoutSpace(p, Options{Write: true, Partial: true}, int64(others)+1, 0)
			w.setQuota("0", nil)
			_, err := w.tryRun(w.target(), p, write)
			w.must(err)
			w.expect(values{"old-name": "v", "probe": "1"})
		})
	}
}

// flood creates keys in transactions, as a load does.
func (w *world) flood(keys int, value string) values {
	all := numbered(keys, value)
	for names := range slices.Chunk(slices.Sorted(maps.Keys(all)), 20) {
		writes := values{}
		for _, key := range names {
			writes[key] = all[key]
		}
		w.must(w.tryTransact(writes))
	}
	return all
}
