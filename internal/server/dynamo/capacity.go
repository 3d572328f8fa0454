package dynamo

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
)

// capacityOption asks what a request would have consumed on DynamoDB. Tagma charges nothing, but applications pace themselves by it.
type capacityOption struct {
	ReturnConsumedCapacity string `json:",omitzero"`
}

func (o capacityOption) check(v *violations) {
	v.enum("returnConsumedCapacity", o.ReturnConsumedCapacity, "INDEXES", "TOTAL", "NONE")
}

type units struct{ CapacityUnits float64 }

type consumedCapacity struct {
	TableName              string
	CapacityUnits          float64
	ReadCapacityUnits      float64          `json:",omitzero"`
	WriteCapacityUnits     float64          `json:",omitzero"`
	Table                  *units           `json:",omitzero"`
	LocalSecondaryIndexes  map[string]units `json:",omitempty"`
	GlobalSecondaryIndexes map[string]units `json:",omitempty"`
}

// meter adds up the capacity of a request, if that has asked for it.
type meter struct {
	capacityOption
	transactional bool // so everything costs twice as much
	tables        []*consumedCapacity
}

func (m *meter) wanted() bool {
	return m.ReturnConsumedCapacity != "" && m.ReturnConsumedCapacity != "NONE"
}

// only returns the capacity of a request to one table, or nil.
func (m *meter) only() *consumedCapacity {
	if m.tables == nil {
		return nil
	}
	return m.tables[0]
}

// add counts units of a view, and returns its table's sum.
func (m *meter) add(v schema.View, n float64) *consumedCapacity {
	var sum *consumedCapacity
	for _, t := range m.tables {
		if t.TableName == v.Table.Name {
			sum = t
		}
	}
	if sum == nil {
		sum = &consumedCapacity{TableName: v.Table.Name, LocalSecondaryIndexes: map[string]units{}, GlobalSecondaryIndexes: map[string]units{}}
		m.tables = append(m.tables, sum)
	}
	sum.CapacityUnits += n
	if m.ReturnConsumedCapacity != "INDEXES" {
		return sum
	} else if sum.Table == nil {
		sum.Table = new(units)
	}
	switch {
	case v.Index == nil:
		sum.Table.CapacityUnits += n
	case v.Index.Local:
		sum.LocalSecondaryIndexes[v.Index.Name] = units{sum.LocalSecondaryIndexes[v.Index.Name].CapacityUnits + n}
	default:
		sum.GlobalSecondaryIndexes[v.Index.Name] = units{sum.GlobalSecondaryIndexes[v.Index.Name].CapacityUnits + n}
	}
	return sum
}

// blocks returns how many units some bytes begin, and at least one.
func blocks(size, unit int) float64 { return float64(max((size+unit-1)/unit, 1)) }

func (m *meter) read(v schema.View, size int, consistent bool) {
	switch n := blocks(size, 4<<10); {
	case !m.wanted():
	case m.transactional:
		m.add(v, 2*n).ReadCapacityUnits += 2 * n
	case consistent:
		m.add(v, n)
	default:
		m.add(v, n/2)
	}
}

func (m *meter) write(r store.Ref, o store.Outcome) {
	if !m.wanted() {
		return
	}
	t := r.Table.Schema
	if n := writeUnits(o.Old, o.New); m.transactional {
		m.add(schema.View{Table: t}, 2*n).WriteCapacityUnits += 2 * n
	} else {
		m.add(schema.View{Table: t}, n)
	}
	for i := range t.Indexes {
		v := schema.View{Table: t, Index: &t.Indexes[i]}
		before, after := v.Index.Entry(o.Old, r.Row), v.Index.Entry(o.New, r.Row)
		old, shown := v.Project(o.Old), v.Project(o.New)
		if bytes.Equal(before, after) {
			if after != nil && !attr.Equal(old, shown) {
				m.add(v, writeUnits(old, shown))
			}
			continue
		}
		if before != nil {
			m.add(v, writeUnits(old, nil))
		}
		if after != nil {
			m.add(v, writeUnits(nil, shown))
		}
	}
}

func writeUnits(old, item attr.Map) float64 { return blocks(max(old.Size(), item.Size()), 1<<10) }

// collectionOption asks how near a partition with local indexes is to DynamoDB's limit of 10 GB.
type collectionOption struct {
	ReturnItemCollectionMetrics string `json:",omitzero"`
}

func (o collectionOption) check(v *violations) {
	v.enum("returnItemCollectionMetrics", o.ReturnItemCollectionMetrics, "SIZE", "NONE")
}

type collectionMetrics struct {
	ItemCollectionKey   attr.Map
	SizeEstimateRangeGB [2]float64
}

// metrics returns those of an item's partition, or nil. Tagma has no such limit and does not measure partitions, so it reports DynamoDB's lowest range.
func (o collectionOption) metrics(t *schema.Table, key attr.Map) *collectionMetrics {
	for _, x := range t.Indexes {
		if name := t.Key.Partition[0].Name; x.Local && o.ReturnItemCollectionMetrics == "SIZE" {
			return &collectionMetrics{attr.Map{name: key[name]}, [2]float64{0, 1}}
		}
	}
	return nil
}

// writesOutput is what the answers of batches and transactions have in common.
type writesOutput struct {
	ConsumedCapacity      []*consumedCapacity             `json:",omitzero"`
	ItemCollectionMetrics map[string][]*collectionMetrics `json:",omitzero"`
}

// add reports a write that is done.
func (out *writesOutput) add(m *meter, option collectionOption, w *write, r store.Ref, o store.Outcome) {
	m.write(r, o)
	out.ConsumedCapacity = m.tables
	if metrics := option.metrics(r.Table.Schema, w.item); metrics != nil {
		if out.ItemCollectionMetrics == nil {
			out.ItemCollectionMetrics = map[string][]*collectionMetrics{}
		}
		out.ItemCollectionMetrics[w.table] = append(out.ItemCollectionMetrics[w.table], metrics)
	}
}
