package client_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const (
	staleAge  = 2 * time.Second
	nearTrip  = time.Millisecond
	otherZone = 20 * time.Millisecond
)

// staleReader is a client next to replicas 4 and 5 of six.
type staleReader struct {
	*sites
	c, writer *client.Client
	table     *client.Table
}

// write has the other client give a value to a key of the keyspace, and to one in each shard of the table.
func (r *staleReader) write(value string) (revision int64) {
	table, err := r.writer.Table(r.Context(), "t")
	r.must(err)
	for i := range 16 {
		_, _, err := table.Put(r.Context(), kv.Put{Key: fmt.Append(nil, "k", i), Value: []byte(value)})
		r.must(err)
	}
	_, revision, err = r.writer.Put(r.Context(), kv.Put{Key: []byte("k0"), Value: []byte(value)})
	r.must(err)
	return revision
}

// isolate cuts the near replicas off from the others.
func (r *staleReader) isolate() {
	for _, near := range r.nodes[4:] {
		for _, far := range r.nodes[:4] {
			r.network.Impair(near, far, bubble.Path{Cut: true})
		}
	}
}

// staleReads returns each kind of stale read. Its result is the last value that it has read.
func (r *staleReader) staleReads(maxAge time.Duration) map[string]func() string {
	ctx, key, all := r.Context(), []byte("k0"), kv.Range{Interval: kv.Prefix([]byte("k"))}
	pair := func(pair kv.KV, _ bool, err error) string {
		r.must(err)
		return string(pair.Value)
	}
	last := func(page kv.RangeReply, _ int64, err error) string {
		r.must(err)
		return string(page.KVs[len(page.KVs)-1].Value)
	}
	keys := [][]byte{key, []byte("k1"), []byte("k2"), []byte("k3")}
	first := func(results []client.GetResult) string { return pair(results[0].KV, true, results[0].Err) }
	many := client.GetOptions{MaxAge: maxAge}
	return map[string]func() string{
		"many keys":             func() string { return first(r.c.GetAll(ctx, keys, many)) },
		"many keys of a table":  func() string { return first(r.table.GetAll(ctx, keys, many)) },
		"a get":                 func() string { return pair(r.c.GetStale(ctx, key, maxAge)) },
		"a range":               func() string { return last(r.c.RangeStale(ctx, all, maxAge)) },
		"a get from a table":    func() string { return pair(r.table.GetStale(ctx, key, maxAge)) },
		"a range of one route":  func() string { return last(r.table.RangeStale(ctx, kv.Range{Interval: kv.Key(key)}, maxAge)) },
		"a range across routes": func() string { return last(r.table.RangeStale(ctx, all, maxAge)) },
		"pages": func() (value string) {
			r.must(r.c.PagesStale(ctx, all, maxAge, func(page kv.RangeReply, _ int64) error {
				value = last(page, 0, nil)
				return nil
			}))
			return value
		},
	}
}

func (r *staleReader) expect(when string, maxAge time.Duration, want string) {
	r.Helper()
	for name, read := range r.staleReads(maxAge) {
		if got := read(); got != want {
			r.Errorf("%s, %s has %q, want %q", when, name, got, want)
		}
	}
}

// withStaleReader runs a test once the near replicas have stopped at the value "old", and the others have "new".
func withStaleReader(t *testing.T, test func(r *staleReader, revision int64)) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		r := &staleReader{sites: startSites(t, network, testcluster.Genesis(6), otherZone, otherZone, otherZone, otherZone, nearTrip, nearTrip)}
		r.c, r.writer = testcluster.Connect(t, r.Options), r.other()
		_, err := r.writer.CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
		r.must(err)
		r.write("old")
		r.table, err = r.c.Table(t.Context(), "t")
		r.must(err)
		r.expect("at first", staleAge, "old")
		pass(t.Context(), 2*otherZone)
		for name, read := range r.staleReads(staleAge) {
			if took := timed(func() { read() }); took >= otherZone {
				t.Errorf("%s takes %v", name, took)
			}
		}
		r.isolate()
		revision := r.write("new")
		r.expect("within the bound", staleAge, "old")
		test(r, revision)
	})
}

func TestStaleReadsSeeWritesThatAreOlderThanTheirBound(t *testing.T) {
	withStaleReader(t, func(r *staleReader, _ int64) {
		r.expect("without a bound", 0, "new")
		pass(r.Context(), staleAge+1)
		r.expect("after the bound", staleAge, "new")
	})
}

// The near replicas never learn that the reader has lost its right.
func TestStaleReadsAreRefusedOnceARevocationIsOlderThanTheirBound(t *testing.T) {
	withStaleReader(t, func(r *staleReader, _ int64) {
		root := kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: auth.NewSigner(r.Options.Key).Public()}}
		r.must(r.writer.DeleteTable(r.Context(), "t"))
		for _, op := range []kv.Access{root, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
			_, err := r.writer.Execute(r.Context(), op)
			r.must(err)
		}
		pass(r.Context(), staleAge+1)
		if pair, _, err := r.c.GetStale(r.Context(), []byte("k0"), staleAge); !errors.Is(err, kv.CodeNoUser) {
			r.Errorf("the read gives %q and %v", pair.Value, err)
		}
	})
}

func TestStaleReadsSeeTheClientsOwnWrites(t *testing.T) {
	withStaleReader(t, func(r *staleReader, _ int64) {
		r.put(r.c.Keyspace("another"), "k", "in the same group")
		r.expect("after a write", staleAge, "new")
		r.expect("at any age", client.AnyAge, "new")
	})
}

func TestARefusalOfAStaleReadComesFromAQuorum(t *testing.T) {
	withStaleReader(t, func(r *staleReader, revision int64) {
		op := kv.Range{Interval: kv.Key([]byte("k0")), Revision: revision}
		if page, _, err := r.c.RangeStale(r.Context(), op, staleAge); err != nil || string(page.KVs[0].Value) != "new" {
			r.Errorf("a revision that the near replicas lack gives %v, %v", page, err)
		}
		op.Revision++
		if _, _, err := r.c.RangeStale(r.Context(), op, staleAge); !errors.Is(err, kv.CodeFutureRevision) {
			r.Errorf("a revision that no replica has gives %v", err)
		}
	})
}

func TestAStaleListOfARevisionThatTheNearReplicasLackComesFromAQuorum(t *testing.T) {
	withStaleReader(t, func(r *staleReader, revision int64) {
		var got string
		op := kv.Range{Interval: kv.Prefix([]byte("k")), Revision: revision}
		err := r.c.PagesStale(r.Context(), op, staleAge, func(page kv.RangeReply, _ int64) error {
			got = string(page.KVs[0].Value)
			return nil
		})
		if err != nil || got != "new" {
			r.Errorf("the list has %q, %v", got, err)
		}
	})
}
