package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// TableEdits are the edits of DynamoDB's tables (dynamodb.go) for a backup that becomes a cluster or a group.
type TableEdits struct {
	Notes []string // sentences about what they change
	rows  rowEdits
}

// EditTables plans the edits for those ranges of a backup that are restored. The backup's stores must be closed.
func EditTables(ctx context.Context, backup *workcopy.State, restored directory.Ranges) (e TableEdits, err error) {
	if len(restored) == 0 || backup.MachineCheck().Owner.Kind == machineid.Custom {
		return e, nil
	}
	contents, err := backup.Contents(ctx)
	if err != nil {
		return e, err
	}
	saved := &savedKeyspaces{state: backup}
	defer func() { err = cmp.Or(saved.close(), err) }()
	e.rows = rowEdits{}
	for _, d := range contents.Datasets {
		home, noTable := catalog.Home(d.Keyspace, d.Table)
		if noTable != nil {
			continue
		}
		t, err := openSavedTable(saved.remains, home)
		if err != nil {
			return e, err
		}
		if t != nil {
			e.add(t, fmt.Sprintf("table %q of keyspace %q", d.Table, d.Keyspace), backup, restored)
		}
	}
	return e, nil
}

func (e *TableEdits) add(t *savedTable, name string, backup *workcopy.State, restored directory.Ranges) {
	returns := func(l *leaf) bool { return restored.Has(directory.Position([]byte(l.name))) }
	if !slices.ContainsFunc(t.leaves, returns) {
		return
	}
	whole := !slices.ContainsFunc(t.leaves, func(l *leaf) bool { return !returns(l) })
	t.addEdits(e.rows, whole && !backup.Partial)
	if returns(t.leafOf(schema.Row)) {
		e.Notes = append(e.Notes, t.notes(name)...)
	} else if t.schema.TTL != "" {
		e.Notes = append(e.Notes, fmt.Sprintf("the schema of DynamoDB %s is in another group, so the table keeps its present TTL, which also applies to the restored items", name))
	}
}

// IsEmpty reports whether Apply would do nothing.
func (e TableEdits) IsEmpty() bool { return len(e.rows) == 0 }

// Apply edits those keyspaces of a group's offline state that are in some ranges. It may be called concurrently.
func (e TableEdits) Apply(p host.Plane, ranges directory.Ranges) error {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(e.rows)), func(name string) bool { return !ranges.Has(directory.Position([]byte(name))) })
	return p.EditNamed(names, func(name string, rows machine.Rows) {
		for _, key := range slices.Sorted(maps.Keys(e.rows[name])) {
			rows.Set([]byte(key), e.rows[name][key])
		}
	})
}

// remains is a keyspaceSource in which a keyspace that was being deleted or restored is empty.
// A table that is not whole must not stop the restore of the others.
func (s *savedKeyspaces) remains(name string) (_ machine.Rows, exists bool, _ error) {
	plane, err := s.plane(name)
	if err != nil {
		return nil, false, err
	}
	rows, usage := plane.Keyspace([]byte(name))
	if usage.Deleting {
		return storage.NewMemRows(), false, nil
	}
	return rows, usage.Bytes > 0, nil
}
