package doctor

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// WaitingTables are the DynamoDB tables of a keyspace that wait for a gateway with the admin right.
type WaitingTables struct {
	Keyspace string               `json:"keyspace"`
	Tables   []store.WaitingTable `json:"tables"` // by name
}

// findWaitingTables returns those that it finds within src.Timeout. Other checks report why a table cannot be read.
func findWaitingTables(ctx context.Context, src Source, parents []string) []WaitingTables {
	ctx, cancel := context.WithTimeout(ctx, src.Timeout)
	defer cancel()
	found := health.Each(parents, func(keyspace string) WaitingTables {
		tables, _ := store.New(src.Client, keyspace, store.Options{}).Waiting(ctx)
		return WaitingTables{keyspace, tables}
	})
	return slices.DeleteFunc(found, func(x WaitingTables) bool { return len(x.Tables) == 0 })
}

// waitingTables reports notes, because a gateway may be about to begin.
func (e *examination) waitingTables() {
	for _, x := range e.Security.WaitingTables {
		for _, t := range x.Tables {
			e.found(Note, e.command("client ls")+"  # run a gateway with a key that has "+shell.Word(x.Keyspace+"=admin"),
				"table %s of keyspace %s waits for a gateway with the admin right to finish %s", catalog.Mention(t.Name), catalog.Mention(x.Keyspace), t.Work)
		}
	}
}
