package store

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
)

// Only a key with admin may replace a schema or delete a shard. But the tasks that end in such a step begin with others
// that write allows: they take the lock, and delete fences and entries. A key with only write would keep the lock from the
// gateway that can finish, and repeat those steps for ever. So each such task first asks the replicas, and without the right it
// leaves the table as it is. Sweeps do not ask, and go on meanwhile.

// home returns the client of a table's home, whose rights and permanence are those of its shards.
func (s *Store) home(stored string) (client.ControlPlane, error) {
	home, bad := catalog.Home(s.keyspace, stored)
	if bad != nil {
		return client.ControlPlane{}, client.Refuse(bad.Next, "%w: %s", client.ErrTableArgument, bad.Cause)
	}
	return s.client.Keyspace(home).ControlPlane(), nil
}

func (s *Store) checkAdmin(ctx context.Context, stored string) error {
	home, err := s.home(stored)
	if err != nil {
		return err
	}
	return home.RequireAdmin(ctx)
}

func (s *Store) checkDeletion(ctx context.Context, stored string) error {
	home, err := s.home(stored)
	if err != nil {
		return err
	}
	return home.RequireErase(ctx)
}

// mayTakeOver is checkAdmin for a task. It logs the first refusal for each table.
func (s *Store) mayTakeOver(ctx context.Context, t *Table) error {
	err := s.checkAdmin(ctx, t.stored)
	if errors.Is(err, client.ErrDenied) && !t.denied.Swap(true) {
		s.Log.Info("a DynamoDB table has work that one of the gateway's keys must leave to a key with admin", "table", t.stored, "error", err)
	}
	return err
}

// WaitingTable is a table with work that needs admin, and that no gateway is doing.
type WaitingTable struct {
	Name string `json:"name"` // of the Tagma table
	Work string `json:"work"` // a noun phrase
}

// Waiting returns those of the keyspace's tables that wait, by name. It leaves out tables that it cannot read.
func (s *Store) Waiting(ctx context.Context) ([]WaitingTable, error) {
	stored, deleted, err := s.listed(ctx)
	if err != nil {
		return nil, err
	}
	tables := make([]WaitingTable, len(stored))
	err = async.Each(len(stored), tablesAtOnce, func(i int) error {
		tables[i] = WaitingTable{stored[i], s.waitingWork(ctx, stored[i])}
		return ctx.Err()
	})
	tables = slices.DeleteFunc(tables, func(t WaitingTable) bool { return t.Work == "" })
	if err != nil || len(deleted) == 0 {
		return tables, err
	}
	unlinked, err := s.client.ControlPlane().Unlinked(ctx, "")
	for _, u := range expired(unlinked, time.Now()) {
		tables = append(tables, WaitingTable{u.Name, "the removal of a deleted table's expired stream"})
	}
	slices.SortStableFunc(tables, func(a, b WaitingTable) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(tables), err
}

func (s *Store) waitingWork(ctx context.Context, stored string) string {
	t, err := s.open(ctx, stored)
	switch {
	case errors.Is(err, errHalfDeleted), err == nil && t.Schema.Deleting:
		return "its deletion"
	case err != nil:
		return ""
	case t.Schema.Changing():
		k := &task{store: s, table: t}
		k.lockRow, _ = schema.Task(indexTask)
		if _, _, err := k.freeLock(ctx); err != nil {
			return ""
		}
		return "a change of its indexes, stream or TTL"
	case t.Schema.IndexesVerified():
		return "the last step of its restore"
	}
	return ""
}
