package revert

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// asOther returns the same target with a new client key, which may write.
func (w *world) asOther() (*world, Author) {
	return w.asClient(directory.Client{Rights: directory.Write})
}

// asClient is asOther for a key with some rights.
func (w *world) asClient(x directory.Client) (*world, Author) {
	o, name := w.cluster.Options, "other-"+w.scope.Keyspace
	seed := sha256.Sum256([]byte(name))
	o.Key = ed25519.NewKeyFromSeed(seed[:])
	key := auth.NewSigner(o.Key).Public()
	x.Key, x.Name = key, name
	w.cluster.Submit(testcluster.Admin(w, w.cluster.Options), &directory.PutClient{Client: x})
	other := *w
	other.client = testcluster.Connect(w, o).Keyspace(w.scope.Keyspace)
	testcluster.Await(w, func() (err error) {
		if _, err = other.client.Execute(w.Context(), kv.GetShard{}); err == nil && w.table != nil {
			other.table, err = other.client.Table(w.Context(), w.scope.Table)
		}
		return err
	})
	if w.store != nil {
		other.store = store.New(other.client, w.scope.Keyspace, store.Options{})
	}
	return &other, Author{Client: kv.WriterKey(key)}
}

func TestRevertOfAClientSparesAllOtherWrites(t *testing.T) {
	t.Parallel()
	inEachKind(t, startCluster(t, 1, nil), func(w *world) {
		job, by := w.asOther()
		w.write(values{"changed": "good", "deleted": "good", "overwritten": "good", "interleaved": "good", "repaired": "good", "raced": "good"})
		job.write(values{"earlier": "job"})
		at := w.mark()
		w.write(values{"changed": "newer", "theirs": "good"})
		job.write(values{"changed": "bad", "deleted": "", "new": "bad", "overwritten": "bad", "interleaved": "bad", "repaired": "bad", "raced": "bad"})
		w.write(values{"overwritten": "theirs", "interleaved": "theirs", "repaired": "good"})
		job.write(values{"changed": "worse", "interleaved": "worse"})

		p := w.plan(Span{At: at, By: by})
		w.write(values{"raced": "theirs"})
		results := values{"changed": "put", "deleted": "put", "new": "delete", "overwritten": "overwritten", "interleaved": "putinterleaved", "raced": "changed"}
		w.run(p, Options{}, results)
		w.run(p, write, results)
		want := values{"earlier": "job", "theirs": "good", "changed": "newer", "deleted": "good", "overwritten": "theirs", "interleaved": "theirs",
			"repaired": "good", "raced": "theirs"}
		w.expect(want)
		maps.Copy(results, values{"changed": "done", "deleted": "done", "new": "done", "interleaved": "doneinterleaved"})
		w.run(p, write, results)
		w.run(w.plan(Span{At: at, By: by}), write, values{"overwritten": "overwritten", "interleaved": "overwritten", "raced": "overwritten"})
		w.expect(want)
	})
}

func TestLeasesDoNotShieldAClientsChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	job, by := w.asOther()
	do := func(as *world, ops ...kv.Op) {
		for _, op := range ops {
			_, err := as.client.Execute(w.Context(), op)
			w.must(err)
		}
	}
	put := func(key, value string, lease int64) kv.Op {
		return kv.Put{Key: []byte(key), Value: []byte(value), Lease: lease}
	}
	w.write(values{"attached": "good", "order/12": "good", "revoked": "good", "expired": "good"})
	do(w, kv.Grant{ID: 1, TTL: 3600}, kv.Grant{ID: 2, TTL: 3600}, put("session", "good", 1), put("ended", "good", 2), put("mutex/1", "", 1))
	at := w.mark()
	do(job, kv.Grant{ID: 0x12, TTL: 3600}, put("attached", "bad", 0x12), put("order/12", "bad", 0x12), put("lock/12", "bad", 0x12),
		kv.Grant{ID: 3, TTL: 3600}, put("revoked", "bad", 3), kv.Revoke{ID: 3},
		put("session", "bad", 0), kv.Revoke{ID: 2}, kv.DeleteRange{Interval: kv.Key([]byte("mutex/1"))})
	testcluster.Await(t, func() error { // the lease may end before the put
		lease, err := job.client.Grant(w.Context(), 1)
		if err == nil {
			_, err = job.client.Execute(w.Context(), put("expired", "bad", lease.ID))
		}
		return err
	})
	testcluster.Until(t, "the lease has expired", func() bool { return w.read()["expired"] == "" })

	p := w.plan(Span{At: at, By: by})
	results := values{"attached": "put", "order/12": "put", "revoked": "put", "expired": "put", "lock/12": "lock", "mutex/1": "lock",
		"session": "leased", "ended": "leased"}
	w.run(p, Options{}, results)
	maps.Copy(results, values{"lock/12": "delete", "session": "put", "ended": "lease-ended"})
	w.run(p, Options{Write: true, Leased: true, Revoked: true}, results)
	do(job, kv.Revoke{ID: 0x12})
	w.expect(values{"attached": "good", "order/12": "good", "revoked": "good", "expired": "good", "session": "good"})
}

func TestCreatedEntryOfAPermanentKeyspaceIsListed(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, map[string]string{directory.PermanentName: string(aKeyspace)}), aKeyspace)
	registrar, _ := w.asClient(directory.Client{Grants: []directory.Grant{{Keyspaces: w.scope.Keyspace, Right: machine.RightCreate}}})
	w.write(values{"note": "good"})
	at := w.mark()
	registrar.write(values{"entry": "final"})
	w.write(values{"note": "bad"})
	w.run(w.plan(Span{At: at}), Options{Write: true}, values{"entry": "permanent", "note": "put"})
	w.expect(values{"entry": "final", "note": "good"})
}

func TestRevertOfAClientRefusesChangesWithoutAWriter(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.PreviousGenesis(1), node.Options{})
	w := newWorld(t, cluster, aTable)
	w.write(values{"k": "good"})
	span := Span{At: w.mark(), By: Author{Client: kv.WriterKey(w.client.ControlPlane().Key())}}
	w.write(values{"k": "unknown"})
	refused := func() (next time.Time) {
		_, err := w.target().Plan(t.Context(), w.path, span, func(int64) {})
		advised := regexp.MustCompile(`name no writer.*give --at (\S+)`).FindStringSubmatch(fmt.Sprint(err))
		if advised == nil {
			t.Fatalf("the plan gives %v", err)
		}
		w.must(next.UnmarshalText([]byte(advised[1])))
		return next
	}
	refused()
	cluster.Upgrade()
	w.mark()
	w.write(values{"k": "bad"})
	span.At = refused()
	w.run(w.plan(span), write, values{"k": "put"})
	w.expect(values{"k": "unknown"})
}

func TestClientWithManyKeysIsReverted(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aTable)
	job, by := w.asOther()
	good := numbered(2*keysInFlight+1, "good")
	w.write(good)
	at := w.mark()
	job.write(numbered(3*keysInFlight, "bad"))
	_, err := w.tryRun(w.target(), w.plan(Span{At: at, By: by}), write)
	w.must(err)
	w.expect(good)
}

// BenchmarkRevertClient undoes 1,000 keys among the changes of others. Its metric x-read is the
// time of that over the time of only reading those changes with their writers, and should stay below 1.5 for a million.
func BenchmarkRevertClient(b *testing.B) {
	const changed = 1000
	for _, others := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint("others=", others), func(b *testing.B) {
			w := newWorld(b, startCluster(b, 1, nil), aTable)
			job, by := w.asOther()
			w.putMany("theirs", others, "an old value")
			w.putMany("damaged", changed, "a good value")
			var reading time.Duration
			for b.Loop() {
				b.StopTimer()
				at := w.mark()
				job.putMany("damaged", changed, "a bad value")
				w.putMany("theirs", others, strings.Repeat("v", 128))
				began := time.Now()
				w.readChanges(at)
				reading += time.Since(began)
				b.StartTimer()
				p, err := w.target().Plan(w.Context(), w.path, Span{At: at, By: by}, func(int64) {})
				w.must(err)
				counts, err := w.target().Run(w.Context(), p, Options{Write: true, Report: func(Result) error { return nil }})
				w.must(errors.Join(err, p.Remove()))
				if p.Close(); counts != (Counts{Put: changed}) {
					b.Fatalf("the revert counts %+v", counts)
				}
			}
			b.ReportMetric(b.Elapsed().Seconds()/reading.Seconds(), "x-read")
		})
	}
}

func (w *world) putMany(prefix string, count int, value string) {
	puts := make([]kv.Put, count)
	for i := range puts {
		puts[i] = kv.Put{Key: fmt.Appendf(nil, "%s%07d", prefix, i), Value: []byte(value)}
	}
	for chunk := range slices.Chunk(puts, 8192) {
		w.must(errors.Join(w.table.PutAll(w.Context(), chunk)...))
	}
}

// readChanges reads a table's changes since a time, in all shards at once, and drops them.
func (w *world) readChanges(at time.Time) {
	from, err := w.table.ControlPlane().MomentAt(w.Context(), allKeys, at)
	w.must(err)
	w.must(w.target().eachShard(w.Context(), allKeys, func(p shard.Place, c *client.Client) error {
		now, err := c.Execute(w.Context(), kv.GetShard{})
		if err != nil {
			return err
		}
		op := kv.Changes{From: kv.Position{Revision: from.Of(p).Revision + 1}, To: now.Revision, Writers: true}
		return c.ControlPlane().ChangePages(w.Context(), op, allKeys, func([]kv.Event) error { return nil })
	}))
}

func TestReplayCannotPassAKeyOffAsNew(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	w.write(values{"k": "good"})
	at := w.mark()
	const revision = 100
	forged := kv.KV{Key: []byte("k"), Value: []byte("bad"), Create: revision, Mod: revision, Version: 1}
	_, err := w.client.Execute(w.Context(), kv.Replay{Events: []kv.Event{{KV: forged}}, Revision: revision})
	w.must(err)
	by := Author{Client: kv.WriterKey(w.client.ControlPlane().Key())}
	w.run(w.plan(Span{At: at, By: by}), write, values{"k": "put"})
	w.expect(values{"k": "good"})
}
