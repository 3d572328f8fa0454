package schema

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// DropExact makes reads check the item of each entry again. It reports whether that has changed the schema, which then has a new version.
func (t *Table) DropExact() (changed bool) {
	for i := range t.Indexes {
		changed = changed || t.Indexes[i].Exact
		t.Indexes[i].Exact = false
	}
	if changed {
		t.RenewVersion()
	}
	return changed
}

// KeyOfRow is the inverse of RowOfKey. It returns nil if no item belongs in the row.
func (t *Table) KeyOfRow(row []byte) attr.Map {
	key := attr.Map{}
	if !t.Key.decode(t.items(), row, key) {
		return nil
	}
	if own, err := t.RowOfItem(key); err != nil || !bytes.Equal(own, row) {
		return nil
	}
	return key
}

// NameOfRow returns KeyOfRow in DynamoDB JSON, which is how all commands name an item, or nil.
func (t *Table) NameOfRow(row []byte) []byte {
	if key := t.KeyOfRow(row); key != nil {
		return key.AppendSortedJSON(nil)
	}
	return nil
}

// KeyOfEntry returns what KeyOf returns for the item of an index's entry, or nil if the row is no entry of the view.
func (v View) KeyOfEntry(entry, row []byte) attr.Map {
	key := attr.Map{}
	if !v.Table.Key.decode(v.Table.items(), row, key) || !v.Index.Key.decode(v.family(), entry, key) {
		return nil
	}
	if own, err := v.Table.RowOfItem(key); err != nil || !bytes.Equal(own, row) || !bytes.Equal(v.Index.Entry(key, row), entry) {
		return nil
	}
	return key
}

// decode is the inverse of encode, and adds the attributes to key. It checks neither the hash nor what follows the sort key.
func (k Key) decode(f family, row []byte, key attr.Map) bool {
	text, rest, _ := bytes.Cut(row[min(len(f.prefix)+2*f.hashBytes(), len(row)):], []byte(Separator))
	partition, err := base64.RawURLEncoding.AppendDecode(nil, text)
	if err != nil {
		return false
	}
	for i, a := range k.Partition {
		length := len(partition)
		if i < len(k.Partition)-1 && length >= 2 {
			length = min(int(binary.BigEndian.Uint16(partition)), length-2)
			partition = partition[2:]
		}
		key[a.Name] = attr.FromScalar(a.Type, partition[:length])
		partition = partition[length:]
	}
	for _, a := range k.Sort {
		key[a.Name], rest = attr.CutKey(a.Type, rest)
	}
	return k.matches(key)
}
