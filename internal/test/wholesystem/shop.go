package wholesystem

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// api is a way to a keyspace: the Go client, or etcd's API through a gateway.
type api interface {
	// write puts a value into all keys at once, or deletes them if it is empty. It then reads the first.
	write(ctx context.Context, value string, keys ...string) (found []kv.KV, revision int64, err error)
	read(ctx context.Context, prefix string) (found []kv.KV, revision int64, err error)
	// watch ends only with an error.
	watch(ctx context.Context, prefix string, from int64, yield func(client.Revision) error) error
	// outcome returns what an error of write says.
	outcome(error) model.Outcome
	String() string
}

// shop is the keyspace that both APIs serve. It checks the revision of each answer.
type shop struct {
	run             *run
	name            string
	client          *client.Client
	direct, gateway api
	revisions       model.Revisions
	ledger          model.Ledger // of the keys with ledgerPrefix
}

const ledgerPrefix = "ledger/"

func (r *run) openShop() *shop {
	s := &shop{run: r, name: r.keyspaceIn(0, "shop")}
	s.client = r.client.Keyspace(s.name)
	s.direct, s.gateway = goAPI{s.client}, newEtcdAPI(r.startGateway(s.name))
	return s
}

func (s *shop) anyAPI() api { return []api{s.direct, s.gateway}[rand.IntN(2)] }

// impatient returns the context of one call. Some callers give up even while the cluster is healthy.
func impatient(ctx context.Context) (context.Context, context.CancelFunc) {
	limits := []time.Duration{20 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second, 10 * time.Second}
	return context.WithTimeout(ctx, time.Millisecond+rand.N(limits[rand.IntN(len(limits))]))
}

// write is api.write with its checks. The revision is 0 unless the outcome is Done.
func (s *shop) write(ctx context.Context, via api, value string, keys ...string) (int64, model.Outcome, error) {
	ctx, cancel := impatient(ctx)
	defer cancel()
	known, called := s.revisions.Newest(), time.Now()
	found, revision, err := via.write(ctx, value, keys...)
	outcome := via.outcome(err)
	s.run.history.Info("write", "via", via, "keys", keys, "value", value, "took", time.Since(called), "outcome", outcome, "revision", revision, "error", err)
	switch {
	case err != nil:
		return 0, outcome, err
	case value == "" && len(found) == 0: // it has a revision of its own only if a key existed
		return revision, outcome, s.revisions.CheckRead(known, revision)
	case len(found) != 1 || !equal(found[0], kv.KV{Key: []byte(keys[0]), Value: []byte(value), Mod: revision}):
		return revision, outcome, model.Outcomes.Violated("the write of %q to %s in revision %d has read %+v", value, keys[0], revision, found)
	}
	return revision, outcome, s.revisions.CheckWrite(known, revision)
}

func equal(a, b kv.KV) bool {
	return string(a.Key) == string(b.Key) && string(a.Value) == string(b.Value) && a.Mod == b.Mod && a.Lease == b.Lease
}

// read is api.read with its checks.
func (s *shop) read(ctx context.Context, via api, prefix string) ([]kv.KV, error) {
	ctx, cancel := impatient(ctx)
	defer cancel()
	known, called := s.revisions.Newest(), time.Now()
	found, revision, err := via.read(ctx, prefix)
	s.run.history.Info("read", "via", via, "prefix", prefix, "took", time.Since(called), "keys", len(found), "revision", revision, "error", err)
	if err != nil {
		return nil, err
	}
	return found, s.revisions.CheckRead(known, revision)
}

func valuesOf(pairs []kv.KV) map[string]string {
	values := map[string]string{}
	for _, pair := range pairs {
		values[string(pair.Key)] = string(pair.Value)
	}
	return values
}

// goAPI is the Go client.
type goAPI struct{ c *client.Client }

func (goAPI) String() string { return "the Go client" }

func (goAPI) outcome(err error) model.Outcome { return model.OutcomeOf(err) }

func (a goAPI) write(ctx context.Context, value string, keys ...string) ([]kv.KV, int64, error) {
	var op kv.Txn
	for _, key := range keys {
		if value == "" {
			op.Then = append(op.Then, kv.DeleteRange{Interval: kv.Key([]byte(key))})
		} else {
			op.Then = append(op.Then, kv.Put{Key: []byte(key), Value: []byte(value)})
		}
	}
	op.Then = append(op.Then, kv.Range{Interval: kv.Key([]byte(keys[0]))})
	reply, revision, err := a.c.Txn(ctx, op)
	if err != nil {
		return nil, 0, err
	}
	return reply.Replies[len(keys)].(kv.RangeReply).KVs, revision, nil
}

func (a goAPI) read(ctx context.Context, prefix string) (found []kv.KV, revision int64, err error) {
	err = a.c.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(prefix))}, func(page kv.RangeReply, at int64) error {
		found, revision = append(found, page.KVs...), cmp.Or(revision, at)
		return nil
	})
	return found, revision, err
}

func (a goAPI) watch(ctx context.Context, prefix string, from int64, yield func(client.Revision) error) error {
	for revision, err := range a.c.Watch(ctx, kv.Prefix([]byte(prefix)), client.WatchOptions{From: from}) {
		if err == nil {
			err = yield(revision)
		}
		if err != nil {
			return err
		}
	}
	return model.CheckWatchEnd(nil)
}
