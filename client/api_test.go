package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// exampleCluster runs four nodes of m, or of the key-value store if m is nil.
func exampleCluster(m machine.Machine) (client.Options, func()) {
	cluster := testcluster.New(m)
	return cluster.Options, cluster.Close
}

func exampleClient(m machine.Machine) (*client.Client, func()) {
	cluster := testcluster.New(m)
	return cluster.Client, cluster.Close
}

func TestWatchAndGrant(t *testing.T) {
	c := open(t, startNodes(t, 4, map[int]string{2: "lie"}), time.Minute)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	execute := func(op kv.Op) {
		t.Helper()
		if _, err := c.Execute(ctx, op); err != nil {
			t.Fatal(err)
		}
	}
	key := kv.Interval{Key: []byte("a")}
	execute(kv.Put{Key: key.Key, Value: []byte("old")})
	fromNow := c.Watch(ctx, kv.Prefix(key.Key), client.WatchOptions{})
	lease, err := c.Grant(ctx, 600)
	if err != nil || lease.TTL != 600 || lease.Revision != 2 {
		t.Fatalf("%+v, %v", lease, err)
	}
	execute(kv.Txn{Then: []kv.Op{kv.Put{Key: key.Key, Value: []byte("new"), Lease: lease.ID}, kv.Put{Key: []byte("ab")}, kv.Put{Key: []byte("b")}}})

	var got []string
	for r, err := range fromNow {
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range r.Events {
			got = append(got, fmt.Sprintf("%d %s=%s deleted=%t", r.Number, e.KV.Key, e.KV.Value, e.Deleted))
		}
		if r.Number > 3 {
			break
		}
		if _, err := c.Revoke(ctx, lease.ID); err != nil {
			t.Fatal(err)
		}
	}
	if want := []string{"3 a=new deleted=false", "3 ab= deleted=false", "4 a= deleted=true"}; !slices.Equal(got, want) {
		t.Errorf("the prefix: %q, want %q", got, want)
	}
	if _, err := c.Revoke(ctx, lease.ID); !errors.Is(err, kv.CodeLeaseNotFound) {
		t.Errorf("a second revoke: %v", err)
	}

	got = nil
	watching, stop := context.WithCancel(ctx)
	defer stop()
	var r client.Revision
	for r, err = range c.Watch(watching, key, client.WatchOptions{From: 3, PrevKV: true}) {
		for _, e := range r.Events {
			got = append(got, string(e.Prev.Value))
		}
		if r.Number == 4 {
			stop()
		}
	}
	if !slices.Equal(got, []string{"old", "new"}) || !errors.Is(err, context.Canceled) {
		t.Errorf("previous values of the key: %q, %v", got, err)
	}

	execute(kv.Compact{Revision: 4})
	for want, keys := range map[kv.Code]kv.Interval{kv.CodeCompacted: key, kv.CodeEmptyKey: {}} {
		var ends []error
		for _, err := range c.Watch(ctx, keys, client.WatchOptions{From: 2}) {
			ends = append(ends, err)
		}
		if len(ends) != 1 || !errors.Is(ends[0], want) {
			t.Errorf("%v, want %v", ends, want)
		}
	}
}

func TestReadOwnMachine(t *testing.T) {
	c, stop := exampleClient(journal{})
	defer stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	text, err := c.Read(ctx, []byte("entry"))
	if unordered, ordered := c.Reads(); err != nil || string(text) != "entry" || unordered != 0 || ordered != 1 {
		t.Fatalf("a read that the machine declines: %q, %v, %d unordered, %d ordered", text, err, unordered, ordered)
	}
	// Reads are ordered while too many replicas lag.
	for unordered := uint64(0); unordered == 0; unordered, _ = c.Reads() {
		if text, err := c.Read(ctx, []byte("show")); err != nil || string(text) != "entry" {
			t.Fatalf("%q, %v", text, err)
		}
	}
}

func TestErrorsNameTheQuorum(t *testing.T) {
	cluster := testcluster.New(nil)
	defer cluster.Close()
	for _, id := range []int{3, 2} {
		cluster.Stop(id)
	}
	for _, up := range []int{2, 1} {
		testcluster.AwaitLinks(t, cluster.Client, up)
		for _, op := range []kv.Op{kv.Put{Key: []byte("k")}, kv.Range{Interval: kv.Interval{Key: []byte("k")}}} {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			_, err := cluster.Client.Execute(ctx, op)
			cancel()
			text := fmt.Sprint(err)
			if !strings.Contains(text, fmt.Sprintf("%d of 4 replicas are connected, but 3 are needed", up)) ||
				client.Unknown(err) != strings.Contains(text, "may still take effect") {
				t.Errorf("%T with %d nodes: %v", op, up, err)
			}
		}
		cluster.Stop(up - 1)
	}
}

// An edited value makes the genesis that of another cluster, which replicas ignore.
func TestErrorPointsAtEditedGenesis(t *testing.T) {
	cluster := testcluster.New(nil)
	defer cluster.Close()
	edited := *cluster.Genesis
	edited.Name = "renamed"
	cluster.Client.Close()
	cluster.Client = testcluster.Connect(t, client.Options{Genesis: &edited, Key: cluster.Options.Key, Timeout: 300 * time.Millisecond})
	testcluster.AwaitLinks(t, cluster.Client, 4)
	if _, _, err := cluster.Client.Get(t.Context(), []byte("k")); err == nil || !strings.Contains(err.Error(), client.GenesisFile) {
		t.Error(err)
	}
}
