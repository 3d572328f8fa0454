package gateway

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/client"
)

// A request does not read its table's descriptor, because the gateway keeps the tables that it has opened. The shards
// of a deleted table refuse every call, so an outdated entry does nothing. The request then opens the table again, and
// repeats what was refused.
//
// The cache says nothing about rights. The replicas check those for every request.

// maxCachedTables bounds a tableCache. Only tables that exist get an entry.
const maxCachedTables = 1024

// tableCache has the tables that requests have opened. The zero value is ready for use.
type tableCache struct {
	mu     sync.Mutex
	tables map[tableAndUser]*client.Table // at most maxCachedTables
}

type tableAndUser struct{ table, user string }

func (c *tableCache) get(key tableAndUser) *client.Table {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tables[key]
}

// open reads a table's descriptor, and replaces its entry.
func (c *tableCache) open(ctx context.Context, keyspace *client.Client, key tableAndUser) (*client.Table, error) {
	t, err := keyspace.Table(ctx, key.table)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.tables, key)
	if err != nil {
		return nil, err
	}
	if c.tables == nil {
		c.tables = map[tableAndUser]*client.Table{}
	}
	for other := range c.tables { //order-free: any entry will do
		if len(c.tables) < maxCachedTables {
			break
		}
		delete(c.tables, other)
	}
	c.tables[key] = t
	return t, nil
}

// cacheUse is how one request uses the tableCache, in all keyspaces that it names.
type cacheUse struct {
	hit    bool // it has taken a table from there
	bypass bool // it takes no more
}

// cachedTable returns nil if the request must open the table itself.
func (x *v1) cachedTable(key tableAndUser) *client.Table {
	if x.cache.bypass {
		return nil
	}
	t := x.g.tables.get(key)
	x.cache.hit = x.cache.hit || t != nil
	return t
}

// blamesCache reports whether a call has done nothing, and may succeed once its tables are opened again.
func (x *v1) blamesCache(err error) bool {
	if err == nil || !x.cache.hit || x.cache.bypass || client.Unknown(err) {
		return false
	}
	outdated := []error{client.ErrNoTable, client.ErrTableArgument, client.ErrCrossRoute, client.ErrDynamoDBTable,
		client.ErrHistoryCursor}
	return slices.ContainsFunc(outdated, func(cause error) bool { return errors.Is(err, cause) })
}

// reopenStore makes the rest of the request independent of the cache.
func (x *v1) reopenStore() error {
	x.cache.bypass, x.isVouched = true, false
	s, err := x.openStore()
	if err == nil {
		x.store = s
	}
	return err
}

// withCurrentTables repeats a call that has failed because of the cache. The call must not read the request's body.
func (x *v1) withCurrentTables(call func() error) error {
	if err := call(); !x.blamesCache(err) {
		return err
	}
	if err := x.reopenStore(); err != nil {
		return err
	}
	return call()
}
