package restore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// A DynamoDB table returns with its schema. If that has a TTL, a gateway deletes within seconds every item that has expired since
// the backup, which may be the very items for which the table was restored. If it has the mark of a deletion, a gateway deletes
// them all. Nobody could change the schema in time, so every restore edits the rows before they serve:
//
//  1. It removes the TTL and the mark from the schema.
//  2. It gives the schema and the fences other versions. A sweep that began before the restore still has
//     the TTL, and may delete wherever a fence holds its version. Now it must read the schema first.
//  3. It vouches for the indexes if the whole table returns to a state in which they were right. Otherwise
//     the gateways take the shards' new generations for a loss of writes, and rebuild them.
//
// The edits depend only on the backup, so all who repeat a restore get the same rows. Each keeps its row's key and
// length, on which it depends whether the key-value machine stores a value with its version or with its change.
//
// For example, {"version":"…AB","ttl":"until"} becomes {"version":"…-+"} and some spaces, and the fence "…AB" becomes "…-B".

// savedTable is a DynamoDB table in a backup.
type savedTable struct {
	*dataset
	schema *schema.Table
	row    *kv.KV // of the schema
}

// openSavedTable returns nil unless a home has a DynamoDB table.
func openSavedTable(saved keyspaceSource, home string) (*savedTable, error) {
	rows, _, err := saved(home)
	if err != nil {
		return nil, err
	}
	if table, exists := readDescriptor(rows, home); !exists || table.Separator != schema.Separator {
		return nil, nil
	}
	t := new(savedTable)
	if t.dataset, err = openDataset(saved, home, true); err != nil {
		return nil, err
	}
	t.row, err = t.get(schema.Row)
	if _, refused := errors.AsType[kv.Code](err); refused || t.row == nil && err == nil { // no gateway could read a schema either
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if t.schema, _ = schema.Decode(t.row.Value); t.schema == nil { // the table is another application's
		return nil, nil
	}
	return t, nil
}

// deletesItems reports whether gateways would delete from the table as it was saved.
func (t *savedTable) deletesItems() bool { return t.schema.TTL != "" || t.schema.Deleting }

// indexesMatch reports false if a recovery before the backup has lost writes, and the indexes were not rebuilt since.
func (t *savedTable) indexesMatch() bool {
	if len(t.schema.Indexes) == 0 || t.schema.IndexesVerified() {
		return true
	}
	row, err := t.get(schema.IndexGenerationsRow)
	if err != nil {
		return false
	}
	var stored schema.Cut
	if row != nil {
		stored, _ = schema.DecodeCut(row.Value) // a damaged row vouches only for generation 0
	}
	return !slices.ContainsFunc(t.leaves, func(l *leaf) bool {
		history, err := ask[kv.HistoryReply](l.rows, kv.GetHistory{})
		known, _ := stored.At(l.place)
		return history.Generation != known || err != nil && !errors.Is(err, kv.CodeMalformed) // before protocol 8, each is 0
	})
}

// rowEdits has new values for rows of the key-value machine, by keyspace and key.
type rowEdits map[string]map[string][]byte

// collect notes the values that edit changes among the rows of a shard with a prefix. edit may change its argument.
func (e rowEdits) collect(l *leaf, prefix []byte, edit func(value []byte) []byte) {
	rows := kv.Prefix(prefix)
	l.rows.Scan(rows.Key, rows.End, func(key, value []byte) bool {
		if edited := edit(bytes.Clone(value)); !bytes.Equal(edited, value) {
			if e[l.name] == nil {
				e[l.name] = map[string][]byte{}
			}
			e[l.name][string(key)] = edited
		}
		return true
	})
}

// The key-value machine's rows with values begin with these (kv/rows.go).
const (
	versionTag = 2 // then the key
	changeTag  = 3 // then the revision
)

// addEdits takes the steps above. whole says that all shards return to one moment, and get new generations.
func (t *savedTable) addEdits(edits rowEdits, whole bool) {
	next := t.schema.Clone()
	if t.deletesItems() {
		next.StopDeletions()
		for _, l := range t.leaves {
			edits.collect(l, append([]byte{versionTag}, schema.Fences.Key...), schema.RetireFence)
		}
	}
	next.SetIndexesVerified(whole && t.indexesMatch())
	if next.Version == t.schema.Version && !t.deletesItems() {
		return
	}
	replace := func(value []byte) []byte {
		prefix, holdsSchema := bytes.CutSuffix(value, t.row.Value)
		if !holdsSchema {
			return value
		}
		edited := slices.Concat(prefix, next.Encode())
		return append(edited, bytes.Repeat([]byte(" "), max(len(value)-len(edited), 0))...)
	}
	holder := t.leafOf(schema.Row)
	edits.collect(holder, append([]byte{versionTag}, schema.Row...), replace)
	edits.collect(holder, binary.BigEndian.AppendUint64([]byte{changeTag}, uint64(t.row.Mod)), replace)
}

// notes says what the edits mean for a table, which the caller names.
func (t *savedTable) notes(table string) (notes []string) {
	if t.schema.TTL != "" {
		notes = append(notes, fmt.Sprintf("the restore turns off the TTL of DynamoDB %s; to have its items expire again, call UpdateTimeToLive with the attribute %q",
			table, t.schema.TTL))
	}
	if t.schema.Deleting {
		notes = append(notes, fmt.Sprintf("the backup was taken during the deletion of DynamoDB %s, and the restore cancels that deletion", table))
	}
	return notes
}

// editDynamoDB gives the plan of a table its edits. The plan reports a table that is missing.
func (p *preparation) editDynamoDB() error {
	if !p.command.Table {
		return nil
	}
	t, err := openSavedTable(p.saved.rows, string(p.command.Source))
	if t == nil || err != nil {
		return err
	}
	for _, l := range t.leaves {
		rows, _, err := p.saved.rows(l.name)
		if err != nil {
			return err
		}
		if t.schema.Deleting && isDropped(rows) {
			return advice.Refuse("use an earlier backup, which `tagma backup ls` lists", "the backup was taken during the deletion of table %q, and lacks some of its shards", p.Table)
		}
	}
	p.plan.edits, p.stopsDeletions = rowEdits{}, t.deletesItems()
	t.addEdits(p.plan.edits, !p.saved.state.Partial)
	p.result.TableNotes = t.notes(p.targetName())
	return nil
}

func isDropped(rows machine.Rows) bool {
	status, err := ask[kv.AccessReply](rows, kv.Access{Do: kv.AccessStatus})
	return err == nil && status.Dropped()
}
