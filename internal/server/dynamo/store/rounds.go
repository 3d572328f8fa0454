package store

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

// A gateway must find the work that nobody asks it for: a sweep that is due, or an index whose builder has crashed. So it goes
// round all tables, and visits one in each tick, which costs one read, or a few with a stream, however many tables, shards and keys there are.
//
// Its keys have different rights, which only the replicas know. So each table has one key that attends to it, at first one that
// has used it. If a task fails with that key, the next key takes over. After a refusal it does so at once, unless all keys have
// refused in a row; then each round tries one. The key that lists the tables is chosen in the same way.
//
// For example, a gateway has a read-only key and another. The first visits a table until a sweep is due, and is refused the lock.
// The second then sweeps, and makes all later visits.

// roundTicks is the least time between the starts of two rounds.
const roundTicks = 10

// keyChoice says which of a gateway's keys does a job.
type keyChoice struct {
	key      int
	refusals int // in a row, up to the number of keys
}

// fail passes the job to the next of so many keys, and reports whether that should try at once.
func (c *keyChoice) fail(err error, keys int) (atOnce bool) {
	c.key = (c.key + 1) % keys
	if Explain(err).Code != apierr.AccessDenied {
		c.refusals = 0
		return false
	}
	c.refusals = min(c.refusals+1, keys)
	return c.refusals < keys
}

// rounds is the state of Maintain.
type rounds struct {
	stores []*Store // one for each key
	lister keyChoice

	mu     sync.Mutex
	tables map[string]*keyChoice // those of the present round, by stored name
}

// Maintain runs the background tasks of all tables that the key of one of the Stores may write, until ctx ends.
// If no key may list the tables, it maintains those that were used. The Stores must have the same keyspace and tick.
func Maintain(ctx context.Context, stores []*Store) {
	if len(stores) == 0 {
		return
	}
	r := &rounds{stores: stores}
	var serving sync.WaitGroup
	for key, s := range stores {
		s.tasks.ended = func(stored, name string, err error) { r.ended(key, stored, name, err) }
		s.tasks.peers = stores
		serving.Go(func() { s.serveRequests(ctx) })
	}
	r.run(ctx)
	serving.Wait()
	for _, s := range stores {
		s.tasks.all.Wait()
	}
}

func (r *rounds) run(ctx context.Context) {
	ticker := time.NewTicker(r.stores[0].Tick)
	defer ticker.Stop()
	var round []string
	for ticks := roundTicks; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			ticks++
		}
		if len(round) == 0 && ticks >= roundTicks {
			round, ticks = r.plan(r.list(ctx)), 0
		}
		if len(round) > 0 {
			s := r.storeFor(round[0])
			s.launch(ctx, round[0], visitTask, s.visit)
			round = round[1:]
		}
	}
}

// list returns the stored names of the tables, and the purges that are due. If it fails, the next round tries again.
func (r *rounds) list(ctx context.Context) []string {
	for {
		s := r.stores[r.lister.key]
		names, deleted, err := s.listed(ctx)
		if err == nil && len(deleted) > 0 {
			var purges []string
			purges, err = s.purgeVisits(ctx)
			names = append(names, purges...)
		}
		if err == nil {
			r.lister.refusals = 0
			return names
		}
		if !r.lister.fail(err, len(r.stores)) {
			return names
		}
	}
}

// plan returns the tables of a new round, which are the listed and the used ones. Each keeps the key that it has.
func (r *rounds) plan(listed []string) []string {
	tables := map[string]*keyChoice{}
	for _, stored := range listed {
		tables[stored] = &keyChoice{key: r.lister.key}
	}
	for key, s := range r.stores {
		for _, stored := range s.known() {
			tables[stored] = &keyChoice{key: key}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for stored, choice := range r.tables {
		if tables[stored] != nil {
			tables[stored] = choice
		}
	}
	r.tables = tables
	return slices.Sorted(maps.Keys(tables))
}

func (r *rounds) storeFor(stored string) *Store {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stores[r.tables[stored].key]
}

// ended takes the result of a task that has run with one of the keys.
func (r *rounds) ended(key int, stored, name string, err error) {
	if errors.Is(err, client.ErrNoTable) {
		for _, s := range r.stores { // or it would stay in the rounds for ever
			s.forget(stored, err)
		}
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	choice := r.tables[stored]
	if choice == nil || choice.key != key || errors.Is(err, errLocked) {
		return
	}
	if err == nil && name != visitTask && name != generationsTask { // those may have only read
		choice.refusals = 0
	}
	if err != nil && choice.fail(err, len(r.stores)) {
		r.stores[choice.key].tasks.request(stored)
	}
}
