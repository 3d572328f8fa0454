package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"sync/atomic"
)

const (
	dynamoCallers = 64
	queryItems    = 100
	queryOwners   = 20

	plainTable   = "plain"
	indexedTable = "indexed" // is like plainTable, with a global index on the owner
	queriedTable = "queried" // has the owner as the partition key, both of the table and of a global index
	ownerIndex   = "owners"
)

// dynamoTables has the parameters of CreateTable.
var dynamoTables = func() map[string]string {
	const (
		id      = `{"AttributeName":"id","AttributeType":"S"}`
		byID    = `"KeySchema":[{"AttributeName":"id","KeyType":"HASH"}]`
		byOwner = `"KeySchema":[{"AttributeName":"owner","KeyType":"HASH"},{"AttributeName":"id","KeyType":"RANGE"}]`
		index   = `"AttributeDefinitions":[` + id + `,{"AttributeName":"owner","AttributeType":"S"}],"GlobalSecondaryIndexes":[{"IndexName":"` + ownerIndex +
			`","KeySchema":[{"AttributeName":"owner","KeyType":"HASH"}],"Projection":{"ProjectionType":"ALL"}}]`
	)
	return map[string]string{plainTable: byID + `,"AttributeDefinitions":[` + id + `]`, indexedTable: byID + "," + index, queriedTable: byOwner + "," + index}
}()

// dynamoRow is one load on one gateway.
type dynamoRow struct {
	load      string
	callers   int
	client    string
	gateway   *system
	operation func(caller int) error
	base      *dynamoRow // with whose rate it is compared; may be nil

	sample
	nodes         work
	clientSeconds float64 // of CPU time
}

// dynamoDB measures DynamoDB's API, beside etcd's API of the same gateway.
func dynamoDB(ctx context.Context, o options, l *lab) (*report, error) {
	var rows []*dynamoRow
	for _, v := range o.variants() {
		gateway, endpoint, err := l.startDynamoDB(ctx, v, o.nodes[0])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", v.name, err)
		}
		rows = append(rows, dynamoRows(ctx, gateway, endpoint)...)
	}
	for range o.turns {
		for _, row := range rows {
			name := fmt.Sprintf("%s/%d/%s/%s", row.load, row.callers, row.client, row.gateway.name)
			if !o.only.MatchString(name) {
				continue
			}
			if err := row.turn(o); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	r := &report{}
	r.table("Load", "Callers", "Client", "System", "Base", "Ops/s", "× base", "p50 ms", "p99 ms", "Gateway CPU µs/op", "Nodes' CPU µs/op", "Client CPU µs/op")
	for _, row := range rows {
		if len(row.latencies) > 0 {
			row.print(r)
		}
	}
	return r, nil
}

// startDynamoDB runs a cluster and a gateway with both APIs, and fills the keyspace and the tables.
func (l *lab) startDynamoDB(ctx context.Context, v variant, nodes int) (*system, dynamoEndpoint, error) {
	cluster := l.newTagma(v)
	if err := l.launchGroups(ctx, cluster, v, nodes); err != nil {
		return nil, dynamoEndpoint{}, err
	}
	address, err := l.addresses(1)
	if err != nil {
		return nil, dynamoEndpoint{}, err
	}
	gateway, err := l.startGateway(cluster, "--dynamodb-listen", address[0])
	if err != nil {
		return nil, dynamoEndpoint{}, err
	}
	gateway.name = v.name
	e, err := outputOf[dynamoEndpoint](ctx, v.binary, "client", "credentials", "--dir", cluster.dir)
	if err != nil {
		return nil, e, err
	}
	e.address, e.http = address[0], &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: dynamoCallers}}
	l.clients = append(l.clients, e.http.CloseIdleConnections)
	if err := fill(ctx, gateway); err != nil { // also waits for the gateway
		return nil, e, err
	}
	return gateway, e, fillTables(ctx, &minimalClient{dynamoEndpoint: e})
}

func fillTables(ctx context.Context, c *minimalClient) error {
	for table, definition := range dynamoTables {
		if err := c.createTable(ctx, table, definition); err != nil {
			return err
		}
	}
	return parallel(dynamoCallers, func(caller int) (err error) {
		for i := caller; i < hotKeys && err == nil; i += dynamoCallers {
			err = errors.Join(c.putItem(ctx, plainTable, newItem(i)), c.putItem(ctx, indexedTable, newItem(i)))
			if err == nil && i < queryOwners*queryItems {
				err = c.putItem(ctx, queriedTable, dynamoItem{pairOf(i, 0), fmt.Sprint(i % queryOwners)})
			}
		}
		return err
	})
}

// newItem returns the i-th item with new data and a new owner, so that its entry in an index moves.
func newItem(i int) dynamoItem {
	return dynamoItem{pairOf(i, rand.Uint64()), fmt.Sprintf("%016x", rand.Uint64())}
}

// dynamoRows returns the rows of a gateway. Those that are compared are neighbours, so that they run at about the same time.
func dynamoRows(ctx context.Context, gateway *system, e dynamoEndpoint) (rows []*dynamoRow) {
	add := func(load string, callers int, client string, base *dynamoRow, operation func(int) error) *dynamoRow {
		rows = append(rows, &dynamoRow{load: load, callers: callers, client: client, gateway: gateway, operation: operation, base: base})
		return rows[len(rows)-1]
	}
	counted := new(atomic.Int64)
	clients := []dynamoLoads{{"minimal", &minimalClient{dynamoEndpoint: e}, counted}, {"SDK", newSDKClient(e), counted}}
	get := add("get", dynamoCallers, "etcd", nil, func(caller int) error { return mix{}.operation(ctx, gateway.store, caller) })
	for _, c := range clients {
		add("get", dynamoCallers, c.name, get, func(int) error { return c.get(ctx) })
	}
	put := add("put", dynamoCallers, "etcd", nil, func(caller int) error { return mix{putPercent: 100}.operation(ctx, gateway.store, caller) })
	for _, c := range clients {
		plain := add("put", dynamoCallers, c.name, put, func(int) error { return c.putItem(ctx, plainTable, newItem(rand.IntN(hotKeys))) })
		add("put-index", dynamoCallers, c.name, plain, func(int) error { return c.putItem(ctx, indexedTable, newItem(rand.IntN(hotKeys))) })
	}
	for _, c := range clients {
		single := add("counter", 1, c.name, nil, func(int) error { return c.count(ctx) })
		add("counter", dynamoCallers, c.name, single, single.operation)
		table := add("query", dynamoCallers, c.name, nil, func(int) error { return c.list(ctx, nil) })
		add("query-index", dynamoCallers, c.name, table, func(int) error { return c.list(ctx, new(ownerIndex)) })
	}
	return rows
}

// dynamoLoads has the operations of a client that check their answers.
type dynamoLoads struct {
	name string
	dynamoClient
	counted *atomic.Int64 // acknowledged increments of all clients
}

func (c dynamoLoads) get(ctx context.Context) error {
	key := keyOf(rand.IntN(hotKeys))
	data, err := c.getItem(ctx, plainTable, key)
	if err == nil && len(data) != valueSize {
		err = fmt.Errorf("item %s has %d bytes of data", key, len(data))
	}
	return err
}

func (c dynamoLoads) count(ctx context.Context) error {
	before := int(c.counted.Load())
	sum, err := c.increment(ctx, plainTable)
	if after := int(c.counted.Add(1)); err == nil && (sum <= before || sum >= after+dynamoCallers) {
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

func (row *dynamoRow) turn(o options) error {
	before, beforeErr := costOf(os.Getpid())
	addWork := row.gateway.nodesOnly().meterWork()
	err := row.measure(row.gateway, row.callers, o.turn, row.operation)
	after, afterErr := costOf(os.Getpid())
	row.clientSeconds += after.cpuSeconds - before.cpuSeconds
	return errors.Join(err, beforeErr, afterErr, addWork(&row.nodes))
}

func (row *dynamoRow) print(r *report) {
	base, ratio := "", math.NaN()
	if b := row.base; b != nil {
		base, ratio = fmt.Sprintf("%s/%d/%s", b.load, b.callers, b.client), row.rate()/b.rate()
	}
	micros := func(seconds float64) float64 { return 1e6 * seconds / float64(len(row.latencies)) }
	r.row([]string{row.load, fmt.Sprint(row.callers), row.client, row.gateway.name, base}, row.rate(), ratio, row.percentileMillis(50), row.percentileMillis(99),
		micros(row.cpuSeconds-row.nodes.cpuSeconds), micros(row.nodes.cpuSeconds), micros(row.clientSeconds))
}
