package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/kv"
)

// store is the gateway's keyspace or one of its tables.
type store interface {
	Execute(ctx context.Context, op kv.Op) (kv.Result, error)
	GetAll(ctx context.Context, keys [][]byte, o client.GetOptions) []client.GetResult
	Range(ctx context.Context, op kv.Range) (kv.RangeReply, int64, error)
	Txn(ctx context.Context, op kv.Txn) (kv.TxnReply, int64, error)
	Part(op kv.Txn) client.Part
	KeyHistory(ctx context.Context, key []byte, cursor string) (client.KeyHistory, error)
}

// openStore returns what the request addresses.
func (x *v1) openStore() (store, error) {
	if !x.r.URL.Query().Has("table") {
		return x.c, nil
	}
	return x.openTable(x.r.Context(), x.r.URL.Query().Get("table"))
}

// vouch sets tableUser, the name under which the caller may reach the keyspace's tables. That
// requires passing the keyspace's authentication, of which a table knows nothing.
func (x *v1) vouch(ctx context.Context) (err error) {
	if !x.isVouched {
		x.tableUser, err = x.vouched(x.g.check(ctx, x.c, x.who, "", kv.Access{Do: kv.AccessCheck}))
		x.isVouched = err == nil
	}
	return err
}

// vouched takes the outcome of a check of the caller's login.
func (x *v1) vouched(result kv.Result, err error) (user string, _ error) {
	if rules, _ := result.Reply.(kv.AccessReply); !rules.Enabled {
		return "", err // nothing has checked the name
	}
	return x.who.user, nil
}

// tableLogin is the caller as a table knows it.
func (x *v1) tableLogin() login { return login{x.tableUser, kv.DelegatedSalt()} }

// check reads a permission or a lease through c, which acts for a login in the keyspace or in a table. The calls that
// need the same check at the same time share it.
func (g *Gateway) check(ctx context.Context, c *client.Client, who login, table string, op kv.Op) (kv.Result, error) {
	result, _, err := g.checks.do(ctx, questionOf(who, table, op), func() (kv.Result, error) { return c.Execute(ctx, op) })
	return result, err
}

// openTable returns a table that acts for the caller, if the keyspace's authentication lets the caller reach it.
func (x *v1) openTable(ctx context.Context, name string) (t *client.Table, err error) {
	if err := x.vouch(ctx); err != nil {
		return nil, err
	}
	key := tableAndUser{name, x.tableUser}
	if t = x.cachedTable(key); t == nil {
		t, err = x.g.tables.open(ctx, x.tableLogin().as(x.g.o.Client), key)
	}
	if err != nil || x.tableUser == "" || x.tableUser == kv.Root { // the user root always has the role root
		return t, err
	}
	return t, x.requireRootIfOpen(ctx, name)
}

// requireRootIfOpen is for a keyspace with authentication. A table without it checks no user, so it would
// give everyone all rights of the gateway's key.
func (x *v1) requireRootIfOpen(ctx context.Context, table string) error {
	keyspace := x.c.ControlPlane().KeyspaceName()
	home, _ := catalog.Home(keyspace, table) // the table has been opened, so its name is valid
	result, err := x.g.check(ctx, x.c.Keyspace(home), login{}, home, kv.Access{Do: kv.AccessStatus})
	if rules, _ := result.Reply.(kv.AccessReply); err != nil || rules.Enabled {
		return err
	}
	_, err = x.g.check(ctx, x.c, x.who, "", kv.Access{Do: kv.AccessCheck, Role: kv.Root})
	if errors.Is(err, kv.CodeDenied) {
		return advice.Wrap(err, "ask root to enable authentication in the table, and to add your user to it",
			"%v: table %q has no authentication, so only a user with the role root may use it", kv.CodeDenied, table)
	}
	return err
}

// stillVouched fails once a new request would not reach the table as this one did.
func (x *v1) stillVouched(ctx context.Context) error {
	user, err := x.vouched(x.g.check(ctx, x.c, x.who, "", kv.Access{Do: kv.AccessCheck}))
	switch {
	case err != nil:
		return err
	case user != "":
		return x.requireRootIfOpen(ctx, x.ownStore().Table)
	case x.tableUser != "":
		return kv.CodeAccessDisabled
	}
	return nil
}

// whileServed runs a table's watch until the gateway shuts down or the caller's token expires. It cannot outlive
// its login, because the shards know nothing of that, and so would not end its subscriptions at a logout.
func (x *v1) whileServed(ctx context.Context, call func(context.Context) error) error {
	return x.g.whileOpen(ctx, func(ctx context.Context) error { return x.g.users.whileValid(ctx, x.who, call) })
}

// watchTable is watch with the table's cursor as the ID of events.
func (x *v1) watchTable(t *client.Table, keys kv.Interval, from int64, cursor string) error {
	cursor = cmp.Or(x.r.Header.Get("Last-Event-ID"), cursor) // a browser reconnects to the same URL
	o := client.TableWatchOptions{WatchOptions: client.WatchOptions{From: from}, Cursor: cursor, Progress: true,
		Follower: shardFeeds{&x.g.users, x.tableLogin(), keys, make(chan struct{}, shardsAtOnce)}}
	return x.endStream(x.whileServed(x.r.Context(), func(ctx context.Context) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		changes, batches := make(chan client.TableRevision), make(chan []client.TableRevision)
		go func() {
			defer close(changes)
			for r, err := range t.Watch(ctx, keys, o) {
				if err != nil {
					cancel(err)
					return
				}
				holds(ctx, sizeOf(r.Revision)) // until it is sent; the watch has had room for it
				changes <- r                   // batchRevisions receives until the close
			}
		}()
		go batchRevisions(ctx, changes, batches)
		return x.streamTable(ctx, t, keys, batches)
	}))
}

// batchRevisions collects about eventsSize bytes of revisions while the receiver is busy.
func batchRevisions(ctx context.Context, from <-chan client.TableRevision, to chan<- []client.TableRevision) {
	var batch []client.TableRevision
	for size := 0; ctx.Err() == nil; {
		in, out := from, to
		if len(batch) == 0 {
			out = nil
		} else if size >= eventsSize {
			in = nil
		}
		select {
		case r, ok := <-in:
			if ok {
				batch, size = append(batch, r), size+sizeOf(r.Revision)+len(r.Cursor)
			}
		case out <- batch:
			batch, size = nil, 0
		case <-ctx.Done():
		}
	}
	for range from {
	}
}

// streamTable sends events and heartbeats until ctx ends, a write fails or the caller's right ends.
func (x *v1) streamTable(ctx context.Context, t *client.Table, keys kv.Interval, batches <-chan []client.TableRevision) (err error) {
	heartbeat := time.NewTimer(untilHeartbeat())
	defer heartbeat.Stop()
	right := tableRight{x: x, table: t, keys: keys}
	for cursor := ""; err == nil; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-heartbeat.C:
			if x.streaming {
				err = x.tableHeartbeat(ctx, &right, cursor)
			}
			heartbeat.Reset(untilHeartbeat())
		case batch := <-batches:
			cursor, err = batch[len(batch)-1].Cursor, x.sendRevisions(ctx, keys, batch)
			for _, r := range batch {
				holds(ctx, -sizeOf(r.Revision))
			}
		}
		if err == nil && x.streaming {
			err = http.NewResponseController(x.w).Flush()
		}
	}
	return err
}

// sendRevisions checks the caller's right after the events were read, so that none is sent
// that was written after the right had ended.
func (x *v1) sendRevisions(ctx context.Context, keys kv.Interval, batch []client.TableRevision) (err error) {
	if !x.streaming {
		x.beginStream()
		if _, err := fmt.Fprintf(x.w, "id: %s\n\n", batch[0].Cursor); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(batch, func(r client.TableRevision) bool { return len(r.Events) > 0 }) {
		return nil
	}
	for err = x.stillVouched(ctx); err != nil && !refused(err); err = x.stillVouched(ctx) {
		if !async.Sleep(ctx, quorumInterval) {
			return context.Cause(ctx)
		}
	}
	for i := 0; i < len(batch) && err == nil; i++ {
		err = x.events(keys, batch[i].Revision, batch[i].Cursor)
	}
	return err
}

// untilHeartbeat makes the heartbeats of all table watches coincide, so that they share their checks.
func untilHeartbeat() time.Duration {
	now := time.Now()
	return now.Truncate(heartbeatEvery).Add(heartbeatEvery).Sub(now)
}

// tableHeartbeat also ends an idle watch that has lost its right, in the keyspace or in the table.
func (x *v1) tableHeartbeat(ctx context.Context, right *tableRight, cursor string) error {
	ctx, cancel := context.WithTimeout(ctx, heartbeatEvery)
	defer cancel()
	err := x.stillVouched(ctx)
	if err == nil {
		err = right.check(ctx)
	}
	if refused(err) {
		return err
	}
	_, err = fmt.Fprintf(x.w, "id: %s\n\n", cursor)
	return err
}

// tableRight is a watch's permission to read some keys of a table.
type tableRight struct {
	x       *v1
	table   *client.Table
	keys    kv.Interval
	checked rulesVersion // under which it was last found
}

// check asks for the version of the access rules, which all the user's watches have in common, and about the
// keys only if that is new. All shards have the same rules, so any one will do.
func (r *tableRight) check(ctx context.Context) error {
	shard, err := r.table.Route(kv.Key([]byte{0}))
	if err != nil {
		return err
	}
	ask := func(op kv.Access) (rulesVersion, error) {
		result, err := r.x.g.check(ctx, shard, r.x.tableLogin(), r.table.ID(), op)
		reply, _ := result.Reply.(kv.AccessReply)
		return rulesVersion{enabled: reply.Enabled, rules: reply.Rules}, err
	}
	now, err := ask(kv.Access{Do: kv.AccessCheck})
	if err != nil || now == r.checked {
		return err
	}
	if now, err = ask(readCheck(r.keys)); err == nil {
		r.checked = now
	}
	return err
}
