package client_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// It keeps the default timeout, so it does not run in parallel with other tests.
func TestManyCallersWriteToManyKeyspacesAndShards(t *testing.T) {
	testenv.LongTier(t)
	const keyspaces, shards, tableKeys = 2000, 256, 8000
	options := testcluster.Start(t, testcluster.Genesis(4), node.Options{}).Options
	patient := testcluster.Connect(t, options)
	if _, err := patient.CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: shards}}); err != nil {
		t.Fatal(err)
	}
	options.Timeout = client.DefaultTimeout
	c := testcluster.Connect(t, options)
	callConcurrently(t, "keyspaces", keyspaces, func(i int) error {
		_, _, err := c.Keyspace(fmt.Sprint("k", i)).Put(t.Context(), kv.Put{Key: []byte("key"), Value: []byte("value")})
		return err
	})
	table, err := c.Table(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	callConcurrently(t, "table", tableKeys, func(i int) error {
		_, _, err := table.Put(t.Context(), kv.Put{Key: fmt.Append(nil, "key", i), Value: []byte("value")})
		return err
	})
}

// callConcurrently has 512 callers make the calls, none of which may fail.
func callConcurrently(t *testing.T, name string, calls int64, call func(i int) error) {
	t.Helper()
	var next, failed atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for range 512 {
		callers.Go(func() {
			for i := next.Add(1); i <= calls; i = next.Add(1) {
				if err := call(int(i)); err != nil && failed.Add(1) == 1 {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
	callers.Wait()
	t.Logf("%s: %d of %d calls failed in %v", name, failed.Load(), calls, time.Since(began))
}
