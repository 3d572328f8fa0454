package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// OpenTables are the tables without authentication in a keyspace that has it.
type OpenTables struct {
	Keyspace string              `json:"keyspace"`
	Tables   []catalog.OpenTable `json:"tables,omitempty"` // by name
	Error    string              `json:"error,omitempty"`  // why they are not known
}

// tableParents returns the keyspaces whose index of tables is among those listed, and src.Keyspace.
// It leaves out the hidden ones, whose reads would only time out.
func tableParents(src Source, listed []health.Keyspace, hidden []health.Restore) []string {
	parents := []string{cmp.Or(src.Keyspace, client.DefaultKeyspace)}
	for _, k := range listed {
		if parent, ok := strings.CutSuffix(k.Name, catalog.IndexSuffix); ok && parent != "" {
			parents = append(parents, parent)
		}
	}
	parents = slices.DeleteFunc(parents, func(name string) bool { return slices.Contains(hidden, health.Restore(name)) })
	slices.Sort(parents)
	return slices.Compact(parents)
}

func findOpenTables(ctx context.Context, src Source, parents []string) []OpenTables {
	found := health.Each(parents, func(keyspace string) OpenTables {
		x, c := OpenTables{Keyspace: keyspace}, src.Client.Keyspace(keyspace)
		result, err := c.Execute(ctx, kv.Access{Do: kv.AccessStatus})
		if status, _ := result.Reply.(kv.AccessReply); status.Enabled {
			x.Tables, err = c.ControlPlane().OpenTables(ctx)
		} else if errors.Is(err, client.ErrDenied) { // a confined key examines only its own keyspaces
			return x
		}
		if err != nil {
			x.Error = health.OneLine(err.Error())
		}
		return x
	})
	return slices.DeleteFunc(found, func(x OpenTables) bool { return x.Error == "" && len(x.Tables) == 0 })
}

func (e *examination) openTables() {
	for _, x := range e.Security.OpenTables {
		keyspace := catalog.Mention(x.Keyspace)
		if x.Error != "" {
			e.found(Note, e.command("status"), "keyspace %s was not checked for tables without authentication: %s", keyspace, x.Error)
		}
		for _, t := range x.Tables {
			const text = "table %s of keyspace %s has no authentication, although its keyspace has"
			if t.DynamoDB { // authentication would lock out that API
				fix := e.command("client ls") + "  # confine the keys that must not use " + shell.Word(t.Name)
				e.found(Note, fix, text+"; DynamoDB's API has no users", catalog.Mention(t.Name), keyspace)
				continue
			}
			fix := strings.Join(catalog.ProtectCommands(x.Keyspace, t.Name), e.flags+"; ") + e.flags
			e.found(Problem, fix, text, catalog.Mention(t.Name), keyspace)
		}
	}
}
