package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// maxTableWatches is low because each such watch reads and buffers its shards' changes itself.
const maxTableWatches = 128

// store is the gateway's keyspace or one of its tables.
type store interface {
	Execute(ctx context.Context, op kv.Op) (kv.Result, error)
	Range(ctx context.Context, op kv.Range) (kv.RangeReply, int64, error)
	Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error)
}

// openStore returns what the request addresses. A caller must pass the keyspace's
// authentication to reach its tables, to which the gateway then vouches for the name.
func (x *v1) openStore() (store, error) {
	ctx, query := x.r.Context(), x.r.URL.Query()
	if !query.Has("table") {
		return x.c, nil
	}
	who, _ := x.g.users.of(ctx) // an invalid token is nobody
	result, err := who.as(x.c).Execute(ctx, kv.Access{Do: kv.AccessCheck})
	if err != nil {
		return nil, err
	}
	if rules, _ := result.Reply.(kv.AccessReply); !rules.Enabled {
		who = login{} // nothing has checked it
	}
	return x.c.AsLogin(who.user, kv.DelegatedSalt()).Table(ctx, query.Get("table"))
}

// watchTable is watch with the table's cursor as the ID of events.
func (x *v1) watchTable(t *client.Table, keys kv.Interval, from int64) error {
	defer x.g.tableWatches.Add(-1)
	if x.g.tableWatches.Add(1) > maxTableWatches {
		return &refusal{http.StatusTooManyRequests, fmt.Sprintf("a gateway serves at most %d watches of tables", maxTableWatches)}
	}
	ctx, cancel := context.WithCancelCause(x.r.Context())
	defer cancel(nil)
	changes := make(chan client.TableRevision)
	o := client.TableWatchOptions{WatchOptions: client.WatchOptions{From: from}, Cursor: x.r.Header.Get("Last-Event-ID"), Progress: true}
	go func() {
		defer close(changes)
		for r, err := range t.Watch(ctx, keys, o) {
			if err != nil {
				cancel(err)
				return
			}
			select {
			case changes <- r:
			case <-ctx.Done():
				return
			}
		}
	}()
	first, ok := <-changes
	if !ok {
		return context.Cause(ctx)
	}
	x.w.Header().Set("Content-Type", "text/event-stream")
	x.w.Header().Set("Cache-Control", "no-store")
	if x.streamTable(keys, first.Cursor, changes) == nil && x.r.Context().Err() == nil {
		reason, _ := json.Marshal(map[string]string{"error": context.Cause(ctx).Error()}) // strings always encode
		_, _ = fmt.Fprintf(x.w, "event: error\ndata: %s\n\n", reason)                     // the stream ends either way
	}
	return nil
}

// streamTable sends events and heartbeats until changes is closed or a write fails.
func (x *v1) streamTable(keys kv.Interval, cursor string, changes <-chan client.TableRevision) error {
	ticker := time.NewTicker(heartbeatEvery)
	defer ticker.Stop()
	_, err := fmt.Fprintf(x.w, "id: %s\n\n", cursor)
	for err == nil {
		if err := http.NewResponseController(x.w).Flush(); err != nil {
			return err
		}
		select {
		case <-ticker.C:
			_, err = fmt.Fprintf(x.w, "id: %s\n\n", cursor)
		case r, ok := <-changes:
			if !ok {
				return nil
			}
			cursor, err = r.Cursor, x.events(keys, r.Revision, r.Cursor)
		}
	}
	return err
}
