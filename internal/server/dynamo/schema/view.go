package schema

import (
	"slices"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/expr"
	"github.com/tagma-db/tagma/kv"
)

// View is what a query or scan reads: a table, or one of its indexes.
type View struct {
	Table *Table
	Index *Index // nil for the table itself
}

// View returns that of an active index, or of the table if the name is empty.
func (t *Table) View(index string) (View, error) {
	x := t.Index(index)
	if index != "" && (x == nil || x.State == Deleting) {
		return View{}, apierr.Invalid("The table does not have the specified index: %s", index)
	} else if x != nil && x.State == Creating && x.Rebuilds > 0 {
		return View{}, RebuildingError(index)
	} else if x != nil && x.State == Creating {
		return View{}, apierr.Invalid("Cannot read from backfilling global secondary index: %s", index)
	}
	return View{t, x}, nil
}

// RebuildingError refuses a read of an index that may lack items.
func RebuildingError(index string) error {
	return apierr.Invalid("Cannot read from backfilling index: %s. A recovery of the cluster may have lost writes, "+
		"so a gateway that may write to the table rebuilds the index. Wait until the table and its indexes are ACTIVE.", index)
}

// Key returns the key by which the view is ordered.
func (v View) Key() Key {
	if v.Index != nil {
		return v.Index.Key
	}
	return v.Table.Key
}

func (v View) family() family {
	if v.Index != nil {
		return entriesOf(v.Index.ID, v.Table.Salt != "")
	}
	return v.Table.items()
}

// Global reports whether the view is of a global index.
func (v View) Global() bool { return v.Index != nil && !v.Index.Local }

// ShowsAll reports whether the view has all attributes.
func (v View) ShowsAll() bool { return v.Index == nil || v.Index.Projection == All }

// Shows reports whether the view has an attribute.
func (v View) Shows(name string) bool {
	return v.ShowsAll() || v.Table.Key.Has(name) || v.Index.Key.Has(name) || slices.Contains(v.Index.Included, name)
}

// Project returns the attributes of an item that the view has.
func (v View) Project(item attr.Map) attr.Map {
	if v.ShowsAll() {
		return item
	}
	shown := v.KeyOf(item)
	for _, name := range v.Index.Included {
		if value := item[name]; value != nil {
			shown[name] = value
		}
	}
	return shown
}

// KeyOf returns the attributes from which Position finds an item again, as LastEvaluatedKey has them.
func (v View) KeyOf(item attr.Map) attr.Map {
	key := attr.Map{}
	for _, a := range slices.Concat(v.Table.Key.Attributes(), v.Key().Attributes()) {
		if value := item[a.Name]; value != nil {
			key[a.Name] = value
		}
	}
	return key
}

// ReadKey sets key to KeyOf an item that is not decoded, and reports whether that item belongs in the row.
func (v View) ReadKey(key attr.Map, item attr.Checked, row []byte) bool {
	clear(key)
	for _, attributes := range [][]Attribute{v.Table.Key.Partition, v.Table.Key.Sort, v.Key().Partition, v.Key().Sort} {
		for _, a := range attributes {
			if key[a.Name] != nil {
				continue
			}
			if value := item.Key(a.Name); value != nil {
				key[a.Name] = value
			}
		}
	}
	return v.Table.belongsIn(row, key)
}

// Position returns the key of the row that an ExclusiveStartKey names. That row need not exist.
func (v View) Position(key attr.Map) ([]byte, error) {
	row, err := v.Table.RowOfItem(key)
	if err == nil && v.Index != nil {
		row = v.Index.Entry(key, row)
	}
	if row == nil || len(v.KeyOf(key)) != len(key) {
		return nil, apierr.Invalid("The provided starting key is invalid: The provided key element does not match the schema")
	}
	return row, nil
}

// Segment returns the rows of one of a scan's segments. total must be at most 2^24.
func (v View) Segment(segment, total int64) kv.Interval {
	f := v.family()
	return kv.Interval{Key: f.segmentStart(segment, total), End: f.segmentStart(segment+1, total)}
}

var errUnsupportedCondition = apierr.Invalid("Query key condition not supported")

// Query returns the rows that satisfy a key condition, which have one route. The condition must fix the partition key. It may
// go on with the attributes of the sort key in their order, and fixes all of those but the last that it has.
func (v View) Query(terms []expr.KeyTerm) (kv.Interval, error) {
	key := v.Key()
	ordered, err := key.order(terms)
	if err != nil {
		return kv.Interval{}, err
	}
	fixed := attr.Map{}
	for i, term := range ordered {
		if term.Operator != expr.Equal && (i < len(key.Partition) || i < len(ordered)-1) {
			return kv.Interval{}, errUnsupportedCondition
		}
		for _, value := range term.Values {
			fixed[term.Attribute] = value
			if value.Type() != key.Attributes()[i].Type {
				return kv.Interval{}, apierr.InvalidValue("Condition parameter type does not match schema type")
			} else if err := key.checkSizes(fixed); err != nil {
				return kv.Interval{}, err
			}
		}
	}
	rows := kv.Prefix(v.family().route(key.partition(fixed)))
	for _, term := range ordered[len(key.Partition):] {
		rows = narrow(rows, term)
	}
	return rows, nil
}

// order returns the terms in the order of the key's attributes, if they have its first ones and no others.
func (k Key) order(terms []expr.KeyTerm) (ordered []expr.KeyTerm, _ error) {
	byName := map[string]expr.KeyTerm{}
	for _, term := range terms {
		byName[term.Attribute] = term
	}
	if len(byName) < len(terms) {
		return nil, apierr.Invalid("KeyConditionExpressions must only contain one condition per key")
	}
	for i, a := range k.Attributes() {
		if term, found := byName[a.Name]; found {
			ordered = append(ordered, term)
		} else if i < len(k.Partition) || i < len(terms) {
			return nil, apierr.Invalid("Query condition missed key schema element: %s", a.Name)
		} else {
			break
		}
	}
	if len(ordered) < len(terms) {
		return nil, errUnsupportedCondition
	}
	return ordered, nil
}

// narrow returns those rows of a prefix whose next attribute satisfies a term. After Equal, that is a prefix again.
func narrow(rows kv.Interval, term expr.KeyTerm) kv.Interval {
	equal := func(i int) kv.Interval { return kv.Prefix(attr.AppendKey(slices.Clone(rows.Key), term.Values[i])) }
	switch term.Operator {
	case expr.Less:
		return kv.Interval{Key: rows.Key, End: equal(0).Key}
	case expr.LessOrEqual:
		return kv.Interval{Key: rows.Key, End: equal(0).End}
	case expr.Greater:
		return kv.Interval{Key: equal(0).End, End: rows.End}
	case expr.GreaterOrEqual:
		return kv.Interval{Key: equal(0).Key, End: rows.End}
	case expr.Between:
		return kv.Interval{Key: equal(0).Key, End: equal(1).End}
	case expr.BeginsWith:
		return kv.Prefix(attr.AppendKeyPrefix(slices.Clone(rows.Key), term.Values[0]))
	}
	return equal(0)
}
