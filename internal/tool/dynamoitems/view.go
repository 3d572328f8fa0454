package dynamoitems

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/expr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Selection is the items of a table that a user has named.
type Selection struct {
	Table *schema.Table
	// Rows has the items. Rows are ordered by a hash, so for a prefix it has all other items too; see Has.
	Rows   kv.Interval
	prefix []byte // of the partition key's Text

	leftOut error // see LeftOut
}

// Select reads what a user has given as a key. That is an item's key in DynamoDB JSON, the same without the sort key,
// or the Text of a partition key. With isPrefix, that text may be only its start.
func Select(table *schema.Table, key string, isPrefix bool) (_ *Selection, err error) {
	s := &Selection{Table: table, Rows: schema.Items}
	switch {
	case IsJSONKey(key):
		s.Rows, err = rowsOfKey(table, []byte(key))
	case isPrefix:
		s.prefix = []byte(key)
	default:
		s.Rows, err = PartitionRows(table, key)
	}
	return s, err
}

// SelectOne is Select for exactly one item, whose row is then Rows.Key.
func SelectOne(table *schema.Table, text string) (*Selection, error) {
	key, err := wholeKey(table, text)
	if err != nil {
		return nil, err
	}
	row, err := table.RowOfKey(key)
	if err != nil {
		return nil, plain(err)
	}
	return &Selection{Table: table, Rows: kv.Key(row)}, nil
}

// wholeKey reads DynamoDB JSON, or the Text of a partition key.
func wholeKey(table *schema.Table, text string) (attr.Map, error) {
	if IsJSONKey(text) {
		return parseItem([]byte(text))
	}
	partition := table.Key.Partition[0]
	value, err := parseScalar(partition.Type, text)
	if err != nil {
		return nil, fmt.Errorf("the partition key %q %w", partition.Name, err)
	}
	return attr.Map{partition.Name: value}, nil
}

// IsJSONKey reports whether Select reads a key as DynamoDB JSON.
func IsJSONKey(key string) bool { return strings.HasPrefix(strings.TrimSpace(key), "{") }

// Filters reports whether Rows has items that are not selected.
func (s *Selection) Filters() bool { return len(s.prefix) > 0 }

// Has reports whether one of Rows is selected.
func (s *Selection) Has(row []byte) bool {
	if !s.Filters() {
		return true
	}
	key := s.Table.KeyOfRow(row)
	return key != nil && bytes.HasPrefix(Text(key[s.Table.Key.Partition[0].Name]), s.prefix)
}

// Show returns a row with the item's key and the item in DynamoDB JSON. What cannot be decoded stays as it is stored.
func (s *Selection) Show(row kv.KV) kv.KV {
	if item, err := s.Table.DecodeItem(row.Key, row.Value); err == nil {
		row.Value = item.AppendSortedJSON(nil)
	}
	if name := s.Table.NameOfRow(row.Key); name != nil {
		row.Key = name
	}
	return row
}

// ExampleKey returns the form of a table's keys, as in {"id":{"S":"..."}}.
func ExampleKey(table *schema.Table) string {
	var attributes []string
	for _, a := range table.Key.Attributes() {
		attributes = append(attributes, fmt.Sprintf(`%q:{%q:"..."}`, a.Name, a.Type))
	}
	return "{" + strings.Join(attributes, ",") + "}"
}

func rowsOfKey(table *schema.Table, text []byte) (kv.Interval, error) {
	key, err := parseItem(text)
	if err != nil {
		return kv.Interval{}, err
	}
	partition := table.Key.Partition[0]
	if value := key[partition.Name]; len(key) == 1 && value != nil && value.Type() == partition.Type {
		return rowsOfPartition(table, value)
	}
	row, err := table.RowOfKey(key)
	return kv.Key(row), plain(err)
}

// PartitionRows returns the rows of the items whose partition key has some Text.
func PartitionRows(table *schema.Table, text string) (kv.Interval, error) {
	key := table.Key.Partition[0]
	value, err := parseScalar(key.Type, text)
	if err != nil {
		return kv.Interval{}, fmt.Errorf("the partition key %q %w", key.Name, err)
	}
	return rowsOfPartition(table, value)
}

// ItemRow is PartitionRows for the one item whose sort key has some Text too. The table must have a sort key.
func ItemRow(table *schema.Table, partition, sort string) (_ kv.Interval, err error) {
	key := attr.Map{}
	for i, a := range table.Key.Attributes() {
		if key[a.Name], err = parseScalar(a.Type, []string{partition, sort}[i]); err != nil {
			return kv.Interval{}, fmt.Errorf("the key attribute %q %w", a.Name, err)
		}
	}
	row, err := table.RowOfKey(key)
	return kv.Key(row), plain(err)
}

func rowsOfPartition(table *schema.Table, value attr.Value) (kv.Interval, error) {
	term := expr.KeyTerm{Attribute: table.Key.Partition[0].Name, Operator: expr.Equal, Values: []attr.Value{value}}
	rows, err := schema.View{Table: table}.Query([]expr.KeyTerm{term})
	return rows, plain(err)
}

// Text returns a scalar as it is, with binaries in base64, and any other value in DynamoDB JSON.
func Text(v attr.Value) []byte {
	switch v := v.(type) {
	case attr.String:
		return []byte(v)
	case attr.Number:
		return []byte(v.String())
	case attr.Binary:
		return base64.StdEncoding.AppendEncode(nil, []byte(v))
	case attr.Null:
		return []byte("null")
	}
	wrapped := attr.Map{"": v}.AppendSortedJSON(nil)
	return wrapped[len(`{"":{"":`)+len(v.Type()) : len(wrapped)-len("}}")]
}

// parseScalar is the inverse of Text for the types of keys.
func parseScalar(t attr.Type, text string) (attr.Value, error) {
	switch t {
	case attr.TypeNumber:
		number, err := attr.ParseNumber(text)
		if err != nil {
			return nil, errors.New("must be a number")
		}
		return number, nil
	case attr.TypeBinary:
		b, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return nil, errors.New("must be written in base64")
		}
		return attr.Binary(b), nil
	}
	return attr.String(text), nil
}
