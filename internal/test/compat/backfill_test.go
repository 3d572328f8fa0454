package compat

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestBackfillPassesBetweenReleases has the gateways of the release and of this build take one backfill over from each other.
func TestBackfillPassesBetweenReleases(t *testing.T) {
	testenv.LongTier(t)
	t.Parallel()
	const name, items = itemTable("handed"), 12_000 // they make twelve pages
	lock, position, schema := []byte("windex/lock"), []byte("windex/position"), []byte("m/")
	released := NewestRelease.Binary(t)
	c := operate(t, testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), 1, "--clients", "2"))
	c.StartAll(c.tagma)
	c.run("status", "--wait")

	gateway := c.dynamoGateway(released, "client-1")
	gateway.expect("CreateTable", name.definition(), "")
	var puts, want []string
	for i := range items {
		puts = append(puts, fmt.Sprintf(`{"PutRequest":{"Item":{%s,"stage":{"S":"%d"}}}}`, itemKey(fmt.Sprint(i)), i))
		want = append(want, fmt.Sprintf("id=%d shop=%[1]d stage=%[1]d", i))
	}
	for batch := range slices.Chunk(puts, 25) {
		gateway.expect("BatchWriteItem", fmt.Sprintf(`{"RequestItems":{%q:[%s]}}`, name, strings.Join(batch, ",")), `"UnprocessedItems":{}`)
	}
	rows := openStored(t, c.Dir, string(name))
	stored := func(key []byte) []byte {
		pair, _, err := rows.Get(t.Context(), key)
		check(t, err)
		return pair.Value
	}
	active := func() bool { return !bytes.Contains(stored(schema), []byte("CREATING")) }
	held := fmt.Appendf(nil, `{"owner":"test","until":%d}`, time.Now().Add(25*time.Second).UnixMilli()) // so that the gateway does not begin
	_, _, err := rows.Put(t.Context(), kv.Put{Key: lock, Value: held})
	check(t, err)
	gateway.expect("UpdateTable", name.addGlobalIndex(), "")

	for _, next := range []string{c.tagma, released, c.tagma} {
		gateway.Process.Kill()
		if active() {
			t.Fatal("the index is finished, so the test needs more items")
		}
		_, _, err := rows.Delete(t.Context(), kv.DeleteRange{Interval: kv.Key(lock)}) // instead of waiting until it expires
		check(t, err)
		before := stored(position)
		gateway = c.dynamoGateway(next, "client-1")
		testcluster.Until(t, "a new position of the backfill", func() bool { return !bytes.Equal(stored(position), before) })
	}
	testcluster.Until(t, "the index is active", active)
	for _, gateway := range c.dynamoGateways(released) {
		gateway.requireItems(c.Dir, string(name), want)
	}
}
