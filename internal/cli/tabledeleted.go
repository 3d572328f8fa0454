package cli

import (
	"context"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shell"
)

// deletedTable is a deleted DynamoDB table that keeps its shards for the consumers of its stream.
type deletedTable struct {
	Name  string    `json:"name"`
	Until time.Time `json:"kept_until"`
}

// deletedTables returns those of the command's keyspace, and mentions them unless the output is JSON.
func (a *app) deletedTables(ctx context.Context, c *client.Client) (tables []deletedTable, _ error) {
	unlinked, err := c.ControlPlane().Unlinked(ctx, "")
	for _, u := range unlinked {
		tables = append(tables, deletedTable{u.Name, u.Until.UTC()})
	}
	if a.format == "json" {
		return tables, err
	}
	for _, t := range tables[:min(len(tables), maxHinted)] {
		a.notice("the deleted table %s keeps its data for its stream until %s; to remove that now, run: %s",
			t.Name, t.Until.Format(time.RFC3339),
			"tagma table delete "+shell.Operand(t.Name, " --keyspace="+shell.Word(a.keyspace)+" --remains --yes"))
	}
	if len(tables) > maxHinted {
		a.notice("%d more deleted tables keep their data; add -w json to list them", len(tables)-maxHinted)
	}
	return tables, err
}

// purgeRemains removes what the deleted DynamoDB tables of a name have kept, and returns their number.
func purgeRemains(ctx context.Context, c *client.Client, name string) (int, error) {
	if name == "" { // which would select all names
		return 0, nil
	}
	unlinked, err := c.ControlPlane().Unlinked(ctx, name)
	if err != nil {
		return 0, err
	}
	for _, u := range unlinked {
		if err := c.ControlPlane().Purge(ctx, u); err != nil {
			return 0, err
		}
	}
	return len(unlinked), nil
}
