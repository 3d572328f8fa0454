package doctor

import (
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// ImportedRoot is a keyspace in which an import by v0.8 has left root with a password that follows from the
// client key. Only that key can find out, and each test of another password is a failed login in the audit log.
type ImportedRoot struct {
	Keyspace string `json:"keyspace"`
	Error    string `json:"error,omitempty"` // why it is not known
}

func findImportedRoots(ctx context.Context, c *client.Client, keyspaces []health.Keyspace, hidden []health.Restore) []ImportedRoot {
	found := health.Each(keyspaces, func(k health.Keyspace) ImportedRoot {
		if _, inTable := shard.HomeOf(k.Name); inTable || slices.Contains(hidden, health.Restore(k.Name)) {
			return ImportedRoot{}
		}
		keyspace := c.Keyspace(k.Name)
		result, _ := keyspace.Execute(ctx, kv.Access{Do: kv.AccessStatus}) // the check of its history reports a failure
		if status, _ := result.Reply.(kv.AccessReply); !status.Enabled {
			return ImportedRoot{}
		}
		switch has, err := keyspace.ControlPlane().HasImportPassword(ctx); {
		case has:
			return ImportedRoot{Keyspace: k.Name}
		case err != nil && !errors.Is(err, client.ErrDenied):
			return ImportedRoot{k.Name, health.OneLine(err.Error())}
		}
		return ImportedRoot{}
	})
	return slices.DeleteFunc(found, func(x ImportedRoot) bool { return x == ImportedRoot{} })
}

func (e *examination) importedRoots() {
	for _, x := range e.Security.ImportedRoots {
		keyspace := catalog.Mention(x.Keyspace)
		if x.Error != "" {
			e.found(Note, e.command("status"), "root's password in keyspace %s was not checked: %s", keyspace, x.Error)
			continue
		}
		fix := e.command("user passwd root --user root --keyspace %s", shell.Word(x.Keyspace)) +
			"  # without a login, run keyspace reset-access before it, and auth enable after it"
		e.found(Problem, fix, "every copy of this client key can log in as root of keyspace %s, which has had no new password since its import", keyspace)
	}
}
