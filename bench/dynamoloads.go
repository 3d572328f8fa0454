package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
)

// rows returns the loads of a bed. Those that are compared are neighbours, so that they run at about the same time.
func (b *dynamoBed) rows(ctx context.Context) (rows []*dynamoRow) {
	once := func(fill func() error) func() error {
		return sync.OnceValue(func() error {
			if err := b.start(ctx); err != nil {
				return err
			}
			return fill()
		})
	}
	keyspace := once(func() error { return fill(ctx, b.gateway) })
	goTable := once(func() error { return b.fillGoTable(ctx) })
	plain := once(func() error { return b.fillTable(ctx, plainTable, b.items, newItem) })
	indexed := once(func() error { return b.fillTable(ctx, indexedTable, b.items, newItem) })
	queried := once(func() error { return b.fillTable(ctx, queriedTable, queryOwners*queryItems, queriedItem) })
	add := func(load string, callers int, client string, prepare func() error, base *dynamoRow, operation func(int) error) *dynamoRow {
		rows = append(rows, &dynamoRow{load: load, callers: callers, client: client, bed: b, prepare: prepare, operation: operation, base: base})
		return rows[len(rows)-1]
	}
	clients := []dynamoLoads{{"minimal", &b.minimal, b}, {"SDK", &b.sdk, b}}
	get := add("get", dynamoCallers, "etcd", keyspace, nil, func(caller int) error { return mix{}.operation(ctx, b.gateway.store, caller) })
	for _, c := range clients {
		add("get", dynamoCallers, c.name, plain, get, func(int) error { return c.get(ctx) })
	}
	put := add("put", dynamoCallers, "etcd", keyspace, nil, func(caller int) error { return mix{putPercent: 100}.operation(ctx, b.gateway.store, caller) })
	for _, c := range clients {
		single := add("put", dynamoCallers, c.name, plain, put, func(int) error { return c.putItem(ctx, plainTable, newItem(rand.IntN(b.items))) })
		add("put-index", dynamoCallers, c.name, indexed, single, func(int) error { return c.putItem(ctx, indexedTable, newItem(rand.IntN(b.items))) })
	}
	add("batch-get", dynamoCallers, "minimal", plain, nil, func(int) error { return b.batchGet(ctx) })
	add("batch-write", dynamoCallers, "minimal", plain, nil, func(int) error { return b.minimal.batchWrite(ctx, plainTable, b.newItems(batchItems)) })
	add("transaction", dynamoCallers, "minimal", plain, nil, func(int) error { return b.minimal.transactWrite(ctx, plainTable, b.newItems(2)) })
	add("scan", dynamoCallers, "minimal", plain, nil, func(int) error { return b.scan(ctx) })
	for _, c := range clients {
		single := add("counter", 1, c.name, plain, nil, func(int) error { return c.count(ctx) })
		add("counter", dynamoCallers, c.name, plain, single, single.operation)
		table := add("query", dynamoCallers, c.name, queried, nil, func(int) error { return c.list(ctx, nil) })
		add("query-index", dynamoCallers, c.name, queried, table, func(int) error { return c.list(ctx, new(ownerIndex)) })
	}
	add("put", maxCallers, "Go", goTable, nil, func(caller int) error {
		return b.cluster.store.put(ctx, caller, pairOf(rand.IntN(b.items), rand.Uint64()))
	})
	return rows
}

func (b *dynamoBed) batchGet(ctx context.Context) error {
	found, err := b.minimal.batchGet(ctx, plainTable, b.newItems(batchItems))
	if err == nil && found != batchItems {
		err = fmt.Errorf("BatchGetItem returns %d of %d items", found, batchItems)
	}
	return err
}

// scan reads the page that follows a random item.
func (b *dynamoBed) scan(ctx context.Context) error {
	found, last, err := b.minimal.scan(ctx, plainTable, keyOf(rand.IntN(b.items)), queryItems)
	if err == nil && found != queryItems && !last {
		err = fmt.Errorf("a page of a scan has %d of %d items, and is not the last", found, queryItems)
	}
	return err
}

// dynamoLoads has the operations of a client that check their answers.
type dynamoLoads struct {
	name string
	dynamoClient
	bed *dynamoBed
}

func (c dynamoLoads) get(ctx context.Context) error {
	key := keyOf(rand.IntN(c.bed.items))
	data, err := c.getItem(ctx, plainTable, key)
	if err == nil && len(data) != valueSize {
		err = fmt.Errorf("item %s has %d bytes of data", key, len(data))
	}
	return err
}

func (c dynamoLoads) count(ctx context.Context) error {
	before := int(c.bed.counted.Load())
	sum, err := c.increment(ctx, plainTable)
	if after := int(c.bed.counted.Add(1)); err == nil && (sum <= before || sum >= after+dynamoCallers) {
		err = fmt.Errorf("the counter is %d, with %d increments acknowledged before the call and %d after it", sum, before, after)
	}
	return err
}

func (c dynamoLoads) list(ctx context.Context, index *string) error {
	items, err := c.query(ctx, queriedTable, index, fmt.Sprint(rand.IntN(queryOwners)))
	if err == nil && items != queryItems {
		err = fmt.Errorf("a query returns %d of %d items", items, queryItems)
	}
	return err
}
