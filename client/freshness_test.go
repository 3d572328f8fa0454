package client

import (
	"errors"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
)

func refusesProof(c *Client, version uint64) bool {
	return errors.Is(c.conn.Fresh.Accept(c.conn.Fresh.Mark(), proof.Read{Version: version}, 0, false), proof.ErrStale)
}

func TestIdleKeyspaceKeepsItsFloor(t *testing.T) {
	m := newModel(t, protocol.Newest)
	c := m.client(firstKey, unlimited)
	held := c.Keyspace("orders")
	_, revision, err := held.Put(t.Context(), kv.Put{Key: []byte("k")})
	m.must(err)
	c.conn.Router.ExpireSessions()
	if !refusesProof(c.Keyspace("orders"), uint64(revision-1)) {
		t.Error("an idle client accepts a proof that lacks its own write")
	}
	_, revision, err = c.Keyspace("orders").Put(t.Context(), kv.Put{Key: []byte("k")})
	if m.must(err); !refusesProof(held, uint64(revision-1)) {
		t.Error("a client from before the idle time accepts a proof that lacks a write of its successor")
	}
}

func TestTableAndKeyspaceShareAFloor(t *testing.T) {
	table := newModel(t, protocol.Newest).filledTable()
	if !refusesProof(table.home.Keyspace(table.Keyspaces()[table.ShardOf([]byte("a/"))]), 2) {
		t.Error("the client of a shard's keyspace accepts a proof that lacks the table's writes")
	}
}

func TestAbsentTablesCostNoMemory(t *testing.T) {
	c := newModel(t, protocol.Newest).client(firstKey, unlimited)
	for i := range 100 {
		if _, err := c.Table(t.Context(), fmt.Sprint("t", i)); !errors.Is(err, ErrNoTable) {
			t.Fatal(err)
		}
	}
	custom := &c.Keyspace("custom").conn.Fresh
	custom.Keep()
	custom.Agreed(custom.Mark(), 1, true)
	if kept := c.conn.Router.ExpireSessions(); kept != 1 || !refusesProof(c.Keyspace("custom"), 0) {
		t.Errorf("%d floors remain, want only that of the custom machine", kept)
	}
}

func TestWatchRaisesTheFloor(t *testing.T) {
	c := standIn(t, firstKey, func([]byte, *conn.Call) conn.Outcome { return conn.Outcome{Version: 7} })
	if revision, err := c.beyond(t.Context(), 1); revision != 7 || !refusesProof(c, 6) {
		t.Errorf("after news of revision %d (%v), a proof of revision 6 is accepted", revision, err)
	}
}
