package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// The rows of the task that builds indexes.
var indexLock, indexPosition = []byte("windex/lock"), []byte("windex/position")

// handedOverItems make six pages for either build.
const handedOverItems = 6000

// handover is a table of the release's layout whose global index waits to be built.
type handover struct {
	*operated
	released string
	name     itemTable
	rows     *client.Table
	want     []string // its items, in the form of dynamoGateway.scan
}

// TestBackfillPassesBetweenReleases has each build take a backfill over from the other, and finish one. The release
// goes in key order and this build shard by shard, so neither may go on from the other's position.
func TestBackfillPassesBetweenReleases(t *testing.T) {
	t.Parallel()
	released := Release7.Binary(t)
	c := operate(t, testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), 1, "--clients", "2"))
	c.StartAll(c.tagma)
	c.run("status", "--wait")

	h := newHandover(c, released, "finishedByThisBuild")
	resume, stop := h.buildTwoPages()
	h.buildAPageWithTheRelease()
	resume() // it still has its own position in memory
	h.requireIndex()
	stop()

	h = newHandover(c, released, "finishedByTheRelease")
	h.buildAPageWithTheRelease()
	_, stop = h.buildTwoPages()
	stop()
	h.expireLock()
	c.dynamoGateway(released, "client-1")
	h.requireIndex()
}

func newHandover(c *operated, released string, name itemTable) *handover {
	h := &handover{operated: c, released: released, name: name}
	output(c.t, "", released, "table", "create", string(name), "--dir", c.Dir, "--keyspace", "dynamodb", "--shards", "8", "--route-separator", "/")
	gateway := c.dynamoGateway(released, "client-1")
	gateway.expect("CreateTable", name.definition(), "")
	var puts []string
	for i := range handedOverItems {
		puts = append(puts, fmt.Sprintf(`{"PutRequest":{"Item":{%s,"stage":{"S":"%d"}}}}`, itemKey(fmt.Sprint(i)), i))
		h.want = append(h.want, fmt.Sprintf("id=%d shop=%[1]d stage=%[1]d", i))
	}
	for batch := range slices.Chunk(puts, 25) {
		gateway.expect("BatchWriteItem", fmt.Sprintf(`{"RequestItems":{%q:[%s]}}`, name, strings.Join(batch, ",")), `"UnprocessedItems":{}`)
	}
	h.rows = openStored(c.t, c.Dir, string(name))
	held := fmt.Appendf(nil, `{"owner":"test","until":%d}`, time.Now().Add(25*time.Second).UnixMilli()) // so that the gateway does not begin
	_, _, err := h.rows.Put(c.t.Context(), kv.Put{Key: indexLock, Value: held})
	check(c.t, err)
	gateway.expect("UpdateTable", name.addGlobalIndex(), "")
	gateway.Process.Kill()
	return h
}

// expireLock saves the wait for the lock of a gateway that has stopped.
func (h *handover) expireLock() {
	_, _, err := h.rows.Delete(h.t.Context(), kv.DeleteRange{Interval: kv.Key(indexLock)})
	check(h.t, err)
}

// positionFields reports which fields the stored position has: that of the release, and that of this build.
func (h *handover) positionFields() (next, walk bool) {
	pair, found, err := h.rows.Get(h.t.Context(), indexPosition)
	check(h.t, err)
	var position struct{ Next, Walk json.RawMessage }
	if found {
		check(h.t, json.Unmarshal(pair.Value, &position))
	}
	return position.Next != nil, position.Walk != nil
}

// buildTwoPages runs this build's tasks, in this process so that they can be paused. They stand before the entries of the third page.
func (h *handover) buildTwoPages() (resume, stop func()) {
	h.expireLock()
	ctx, cancel := context.WithCancel(h.t.Context())
	paused, resume := context.WithCancel(ctx)
	reached, pages := make(chan struct{}), 0
	s := store.New(connect(h.t, h.Dir, ""), "dynamodb", store.Options{Pause: func(step store.Step) {
		if step != store.BeforeEntries {
			return
		}
		if pages++; pages == 3 {
			close(reached)
			<-paused.Done()
		}
	}})
	var running sync.WaitGroup
	running.Go(func() { store.Maintain(ctx, []*store.Store{s}) })
	stop = func() { cancel(); running.Wait() }
	h.t.Cleanup(stop)
	select {
	case <-reached:
	case <-time.After(testenv.Patience()):
		h.t.Fatal("this build has not reached the third page")
	}
	if next, walk := h.positionFields(); next || !walk {
		h.t.Fatalf("after pages of this build, the position has next: %v, walk: %v", next, walk)
	}
	return resume, stop
}

// buildAPageWithTheRelease kills a gateway of the release once it has saved a position.
func (h *handover) buildAPageWithTheRelease() {
	h.expireLock()
	gateway := h.dynamoGateway(h.released, "client-1")
	testcluster.Until(h.t, "the release has saved a position", func() bool {
		next, _ := h.positionFields()
		return next
	})
	gateway.Process.Kill()
	if _, walk := h.positionFields(); walk {
		h.t.Fatal("the release has kept this build's position")
	}
	if h.active() {
		h.t.Fatal("the release has finished the index, so the test needs more items")
	}
	h.expireLock()
}

func (h *handover) active() bool {
	pair, _, err := h.rows.Get(h.t.Context(), []byte("m/"))
	check(h.t, err)
	return !strings.Contains(string(pair.Value), "CREATING")
}

func (h *handover) requireIndex() {
	testcluster.Until(h.t, "the index is active", h.active)
	for _, gateway := range h.dynamoGateways(h.released) {
		gateway.requireItems(h.Dir, string(h.name), h.want)
		gateway.Process.Kill()
	}
}
