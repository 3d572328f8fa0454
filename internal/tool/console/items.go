package console

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/kv"
)

// itemLimits bounds what is shown of an item.
type itemLimits struct{ attributes, bytes int }

var (
	itemPreview = itemLimits{8, 200}
	itemInFull  = itemLimits{1000, maxShownBytes}
)

// item is an item of a DynamoDB table, prepared for display.
type item struct {
	Attributes []attribute `json:"attributes"` // those of the key, and then the others by name
	Others     int         `json:"others"`     // beyond the limit
}

type attribute struct {
	Name  string    `json:"name"`
	Type  attr.Type `json:"type"`
	Value shown     `json:"value"`
}

func keyNames(table *schema.Table) (names []string) {
	for _, a := range table.Key.Attributes() {
		names = append(names, a.Name)
	}
	return names
}

// showItem returns nil if a row is no item.
func showItem(table *schema.Table, row kv.KV, limits itemLimits) *item {
	decoded, err := table.DecodeItem(row.Key, row.Value)
	if err != nil {
		return nil
	}
	names := append(keyNames(table), slices.DeleteFunc(slices.Sorted(maps.Keys(decoded)), table.Key.Has)...)
	x := &item{Others: max(len(names)-limits.attributes, 0)}
	for _, name := range firstOf(names, limits.attributes) {
		label := showUpTo([]byte(name), limits.bytes).Text
		x.Attributes = append(x.Attributes, attribute{showName(label), decoded[name].Type(), showUpTo(dynamoitems.Text(decoded[name]), limits.bytes)})
	}
	return x
}

// itemRows returns the rows of the items with a partition key and a sort key. An empty one stands for all.
// Rows are ordered by a hash of the partition key, so it has no prefixes to search for.
func itemRows(table *schema.Table, partition, sort string) (rows kv.Interval, err error) {
	switch {
	case partition == "" && sort == "":
		return schema.Items, nil
	case sort == "":
		rows, err = dynamoitems.PartitionRows(table, partition)
	case partition == "" || len(table.Key.Sort) == 0:
		return rows, badRequest("a sort key needs a partition key, and a table that has both")
	default:
		rows, err = dynamoitems.ItemRow(table, partition, sort)
	}
	if err != nil {
		return kv.Interval{}, badRequest(err.Error())
	}
	return rows, nil
}
