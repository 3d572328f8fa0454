package store

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// listed returns the names of the keyspace's Tagma tables, and of some whose creation has failed, in ascending order.
// The second list has the names of unlinked tables.
func (s *Store) listed(ctx context.Context) (names, deleted []string, _ error) {
	all := kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, KeysOnly: true}
	err := s.client.Keyspace(s.keyspace+catalog.IndexSuffix).Pages(ctx, all, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			if name, _, unlinked := strings.Cut(catalog.NameOf(pair.Key), "/"); unlinked {
				deleted = append(deleted, name)
			} else {
				names = append(names, name)
			}
		}
		return nil
	})
	slices.Sort(names)
	slices.Sort(deleted)
	return slices.Compact(names), slices.Compact(deleted), err
}

// tablesAtOnce is how many tables List reads concurrently.
const tablesAtOnce = 32

// List returns the first tables whose names come after a given one, among those that the key may read, and whether
// there are more.
func (s *Store) List(ctx context.Context, after string, limit int) (names []string, more bool, err error) {
	stored, _, err := s.listed(ctx)
	if err != nil {
		return nil, false, err
	}
	tables, err := firstSchemas(stored, after, limit+1, func(stored string) ([]*schema.Table, error) {
		t, err := s.open(ctx, stored)
		if err != nil {
			return nil, err
		}
		return []*schema.Table{t.Schema}, nil
	})
	for _, t := range tables[:min(len(tables), limit)] {
		names = append(names, t.Name)
	}
	return names, len(tables) > limit, err
}

// ListStreamed is List for the schemas that have a stream, including those of deleted tables.
// It returns at least limit of them if there are so many, and never only some of one name.
func (s *Store) ListStreamed(ctx context.Context, after string, limit int) ([]*schema.Table, error) {
	live, deleted, err := s.listed(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.Compact(slices.Sorted(slices.Values(slices.Concat(live, deleted))))
	return firstSchemas(names, after, limit, func(stored string) ([]*schema.Table, error) {
		_, wasDeleted := slices.BinarySearch(deleted, stored)
		tables, err := s.schemasOf(ctx, stored, wasDeleted)
		return slices.DeleteFunc(tables, func(t *schema.Table) bool { return t.LatestStream() == nil }), err
	})
}

// Schemas returns that of a table, and those of the deleted tables of its name that still have a stream.
// It fails with client.ErrNoTable if there are none.
func (s *Store) Schemas(ctx context.Context, name string) ([]*schema.Table, error) {
	return s.schemasOf(ctx, storedName(name), true)
}

func (s *Store) schemasOf(ctx context.Context, stored string, withDeleted bool) (schemas []*schema.Table, _ error) {
	named, missing := s.open(ctx, stored)
	if missing == nil {
		schemas = append(schemas, named.Schema)
	}
	if !withDeleted || missing != nil && !errors.Is(missing, client.ErrNoTable) {
		return schemas, missing
	}
	deleted, err := s.openDeleted(ctx, stored)
	for _, t := range deleted {
		if missing != nil || t.id() != named.id() { // it is both while it is being unlinked
			schemas = append(schemas, t.Schema)
		}
	}
	if err == nil && len(schemas) == 0 {
		return nil, missing
	}
	return schemas, err
}

// firstSchemas reads Tagma tables until it has the first count schemas whose names come after a given one. It leaves
// out those that are no DynamoDB tables, or that the key may not read. Schemas of one name stay together.
func firstSchemas(stored []string, after string, count int,
	read func(string) ([]*schema.Table, error)) ([]*schema.Table, error) {
	// The order of shortened names is only known from their schemas, but each begins like its table's name.
	slices.SortFunc(stored, func(a, b string) int { return strings.Compare(knownStart(a), knownStart(b)) })
	stored = slices.DeleteFunc(stored, func(name string) bool {
		start := knownStart(name)
		return start <= after && (start == name || !strings.HasPrefix(after, start))
	})
	var tables []*schema.Table
	for len(stored) > 0 && (len(tables) < count || knownStart(stored[0]) < tables[count-1].Name) {
		found := make([][]*schema.Table, min(len(stored), tablesAtOnce))
		err := async.Each(len(found), tablesAtOnce, func(i int) (err error) {
			if found[i], err = read(stored[i]); err == nil {
				return nil
			}
			if code := Explain(err).Code; code != apierr.Throttling && code != apierr.Internal {
				return nil
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		tables = append(tables, slices.Concat(found...)...)
		tables = slices.DeleteFunc(tables, func(t *schema.Table) bool { return t.Name <= after })
		slices.SortFunc(tables, func(a, b *schema.Table) int { return strings.Compare(a.Name, b.Name) })
		stored = stored[len(found):]
	}
	if len(tables) <= count {
		return tables, nil
	}
	last := tables[count-1].Name
	return slices.DeleteFunc(tables, func(t *schema.Table) bool { return t.Name > last }), nil
}

// knownStart returns as much of a table's name as its stored name shows.
func knownStart(stored string) string {
	if len(stored) < MaxStoredName {
		return stored
	}
	return stored[:keptOfLongName]
}
