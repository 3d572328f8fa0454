package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"strings"
)

const (
	dynamoCallers = 64
	queryItems    = 100 // also of a page of a scan
	queryOwners   = 20
	batchItems    = 25
	minItems      = queryItems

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

// dynamoOptions are those of the dynamodb workload alone.
type dynamoOptions struct {
	nodes []int // cluster sizes
	items int
}

func (o *dynamoOptions) register(f *flag.FlagSet) {
	f.IntVar(&o.items, "items", hotKeys, "dynamodb: items in each table")
}

// dynamoRow is one load on one cluster.
type dynamoRow struct {
	load      string
	callers   int
	client    string
	bed       *dynamoBed
	prepare   func() error // creates and fills what it needs, once
	operation func(caller int) error
	base      *dynamoRow // with whose rate it is compared; may be nil

	sample
	nodes         work
	clientSeconds float64 // of CPU time
}

// name is what -only matches.
func (row *dynamoRow) name() string { return strings.Join(row.labels(), "/") }

func (row *dynamoRow) labels() []string {
	b := row.bed
	return []string{row.load, fmt.Sprint(row.callers), row.client, b.variant.name, fmt.Sprint(b.nodes), fmt.Sprint(b.shards)}
}

// dynamoDB measures DynamoDB's API, beside etcd's API of the same gateway and the Go client.
// The sizes run one after the other, and the variants of each take turns.
func dynamoDB(ctx context.Context, o options, l *lab) (*report, error) {
	var measured []*dynamoRow
	for _, nodes := range o.dynamo.nodes {
		for _, shards := range o.shards {
			var rows []*dynamoRow
			for _, v := range o.variants() {
				rows = append(rows, newDynamoBed(l, v, nodes, shards, o.dynamo.items).rows(ctx)...)
			}
			rows = slices.DeleteFunc(rows, func(row *dynamoRow) bool { return !o.only.MatchString(row.name()) })
			if err := measureDynamoRows(ctx, o, rows); err != nil {
				return nil, err
			}
			if err := l.clear(); err != nil {
				return nil, err
			}
			measured = append(measured, rows...)
		}
	}
	r := &report{}
	r.table("Load", "Callers", "Client", "System", "Nodes", "Shards", "Base", "Ops/s", "× base", "p50 ms", "p99 ms",
		"Gateway CPU µs/op", "Nodes' CPU µs/op", "× baseline", "× first shards", "Client CPU µs/op")
	for _, row := range measured {
		row.print(r, measured)
	}
	return r, nil
}

// measureDynamoRows runs the same load of all variants in a row, so that the machine's noise affects them alike.
func measureDynamoRows(ctx context.Context, o options, rows []*dynamoRow) error {
	var order []*dynamoRow
	for _, row := range rows {
		if err := row.prepare(); err != nil {
			return fmt.Errorf("%s: %w", row.name(), err)
		}
		if !slices.Contains(order, row) {
			order = append(order, row.peers(rows)...)
		}
	}
	for range o.turns {
		for _, row := range order {
			if err := row.turn(ctx, o); err != nil {
				return fmt.Errorf("%s: %w", row.name(), err)
			}
			log.Printf("%s: so far %.0f µs of the nodes' CPU time for a call", row.name(), row.micros(row.nodes.cpuSeconds))
		}
	}
	return nil
}

// peers returns the rows with the same load and as many nodes, which include this one.
func (row *dynamoRow) peers(rows []*dynamoRow) []*dynamoRow {
	return slices.DeleteFunc(slices.Clone(rows), func(other *dynamoRow) bool {
		return other.load != row.load || other.callers != row.callers || other.client != row.client || other.bed.nodes != row.bed.nodes
	})
}

func (row *dynamoRow) turn(ctx context.Context, o options) error {
	gateway := row.bed.gateway
	if err := gateway.saveCounters(ctx, o, row.name()+"/before"); err != nil {
		return err
	}
	stopProfile := gateway.startProfile(ctx, o, row.name())
	before, beforeErr := costOf(os.Getpid())
	addWork := gateway.nodesOnly().meterWork()
	err := row.measure(gateway, row.callers, o.turn, row.operation)
	after, afterErr := costOf(os.Getpid())
	row.clientSeconds += after.cpuSeconds - before.cpuSeconds
	return errors.Join(err, beforeErr, afterErr, addWork(&row.nodes), stopProfile(), gateway.saveCounters(ctx, o, row.name()+"/after"))
}

func (row *dynamoRow) micros(seconds float64) float64 {
	return 1e6 * seconds / float64(len(row.latencies))
}

// nodesOver returns the nodes' CPU time relative to that of the first peer whose cluster fits, unless that is the row itself.
func (row *dynamoRow) nodesOver(all []*dynamoRow, fits func(*dynamoBed) bool) float64 {
	peers := row.peers(all)
	i := slices.IndexFunc(peers, func(other *dynamoRow) bool { return fits(other.bed) })
	if i < 0 || peers[i] == row {
		return math.NaN()
	}
	return row.micros(row.nodes.cpuSeconds) / peers[i].micros(peers[i].nodes.cpuSeconds)
}

func (row *dynamoRow) print(r *report, all []*dynamoRow) {
	base, ratio := "", math.NaN()
	if b := row.base; b != nil {
		base, ratio = fmt.Sprintf("%s/%d/%s", b.load, b.callers, b.client), row.rate()/b.rate()
	}
	overBaseline := row.nodesOver(all, func(b *dynamoBed) bool { return b.shards == row.bed.shards && b.variant.baseline })
	overFirst := row.nodesOver(all, func(b *dynamoBed) bool { return b.variant.name == row.bed.variant.name })
	r.row(append(row.labels(), base), row.rate(), ratio, row.percentileMillis(50), row.percentileMillis(99),
		row.micros(max(row.cpuSeconds-row.nodes.cpuSeconds, 0)), row.micros(row.nodes.cpuSeconds), overBaseline, overFirst, row.micros(row.clientSeconds))
}
