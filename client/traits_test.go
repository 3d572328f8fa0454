package client

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestMarksReachTheCallsOfDerivedClients(t *testing.T) {
	m, ctx, key := newModel(t, protocol.Newest), t.Context(), []byte("k")
	m.create(byFirstPart)
	var fanOut, query atomic.Bool // of the last call
	c := standIn(t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
		fanOut.Store(k.FanOut)
		query.Store(k.Query)
		return m.execute(auth.NewSigner(testKey(firstKey)).Public(), keyspace, k)
	})
	table, err := c.Table(ctx, "t")
	m.must(err)
	for _, row := range []struct {
		name  string
		store txStore
		want  bool
	}{
		{"many calls", c.ControlPlane().FanOut(2), true},
		{"another keyspace", c.ControlPlane().FanOut(2).Keyspace("other"), true},
		{"a shard", table.ControlPlane().FanOut(2), true},
		{"one call", table.ControlPlane().FanOut(1), false},
		{"the original client", c, false},
		{"the original table", table, false},
	} {
		if err := row.store.GetAll(ctx, [][]byte{key}, GetOptions{})[0].Err; err != nil || fanOut.Load() != row.want {
			t.Errorf("%s: the call has FanOut %t (%v)", row.name, fanOut.Load(), err)
		}
	}
	if _, err := c.ControlPlane().ReadQuery(ctx, key); err != nil || !query.Load() {
		t.Errorf("a query is sent as a plain read (%v)", err)
	}
}

func TestKeepRenewsInTheSessionOfTimedKeepAlives(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	used := make(chan *byte, 1) // each session has its own copy of the keyspace's name
	c := standIn(t, firstKey, func(keyspace []byte, _ *conn.Call) conn.Outcome {
		if ctx.Err() == nil {
			used <- &keyspace[0]
			cancel()
		}
		return conn.Outcome{Err: unknown("cut off")}
	})
	timed := c.conn.Router.Bind(conn.Binding{Keyspace: DefaultKeyspace, KeepAlives: conn.TimedKeepAlives})
	if err := c.Keep(ctx, 1); err != nil || <-used != &timed.Name[0] {
		t.Errorf("the renewal has used another session (%v)", err)
	}
}
