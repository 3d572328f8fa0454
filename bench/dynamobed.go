package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
)

const (
	dynamoKeyspace = "dynamodb"
	fillCallers    = 16 // batches of items in flight while a table is filled
)

// dynamoBed is a cluster with a gateway that serves both APIs. It starts when the first of its rows is prepared,
// and gets only the tables that those rows need.
type dynamoBed struct {
	lab                  *lab
	variant              variant
	nodes, shards, items int

	cluster tableCluster
	gateway *system // nil until it runs
	minimal minimalClient
	sdk     sdkClient
	counted atomic.Int64 // acknowledged increments of all clients
}

func newDynamoBed(l *lab, v variant, nodes, shards, items int) *dynamoBed {
	return &dynamoBed{lab: l, variant: v, nodes: nodes, shards: cmp.Or(shards, shardsPerGroup*groupsOf(nodes)), items: items}
}

// groupsOf returns how many groups so many nodes form. The names of rows need that before the cluster runs.
func groupsOf(nodes int) int {
	if nodes == groupSize {
		return 1
	}
	return nodes
}

func (b *dynamoBed) start(ctx context.Context) (err error) {
	if b.gateway != nil {
		return nil
	}
	if b.cluster, err = b.lab.startGroups(ctx, b.variant, b.nodes); err != nil {
		return err
	}
	if groups := len(b.cluster.groups); groups != groupsOf(b.nodes) {
		return fmt.Errorf("%d nodes form %d groups in place of %d", b.nodes, groups, groupsOf(b.nodes))
	}
	address, err := b.lab.addresses(1)
	if err != nil {
		return err
	}
	if b.gateway, err = b.lab.startGateway(b.cluster.system, "--dynamodb-listen", address[0], "--dynamodb-keyspace", dynamoKeyspace); err != nil {
		return err
	}
	e, err := outputOf[dynamoEndpoint](ctx, b.variant.binary, "client", "credentials", "--dir", b.cluster.dir)
	if err != nil {
		return err
	}
	e.address, e.http = address[0], &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: dynamoCallers}}
	b.lab.clients = append(b.lab.clients, e.http.CloseIdleConnections)
	b.minimal.dynamoEndpoint, b.sdk = e, newSDKClient(e)
	return fillKeys(ctx, b.gateway, 1, 1) // waits for the gateway
}

// fillGoTable creates the table of the Go client, and writes every key.
func (b *dynamoBed) fillGoTable(ctx context.Context) error {
	if _, err := b.lab.createTables(ctx, b.cluster, b.shards); err != nil {
		return err
	}
	return fillKeys(ctx, b.cluster.system, maxCallers, b.items)
}

// fillTable creates one of dynamoTables with so many items.
func (b *dynamoBed) fillTable(ctx context.Context, table string, count int, item func(i int) dynamoItem) error {
	if err := b.createShards(ctx, table); err != nil {
		return err
	}
	if err := b.minimal.createTable(ctx, table, dynamoTables[table]); err != nil {
		return err
	}
	if err := b.requireShards(ctx, table); err != nil {
		return err
	}
	return parallel(fillCallers, func(caller int) error {
		for first := caller * batchItems; first < count; first += fillCallers * batchItems {
			var batch []dynamoItem
			for i := first; i < min(first+batchItems, count); i++ {
				batch = append(batch, item(i))
			}
			if err := b.minimal.batchWrite(ctx, table, batch); err != nil {
				return err
			}
		}
		return nil
	})
}

// createShards makes the Tagma table that CreateTable then adopts, in the layout that the cluster's protocol version would give it.
func (b *dynamoBed) createShards(ctx context.Context, table string) error {
	c, err := b.lab.dialTagma(b.cluster.dir)
	if err != nil {
		return err
	}
	defer c.Close() // or its sessions would add to the load
	_, err = c.Keyspace(dynamoKeyspace).ControlPlane().CreateOrdered(ctx, table, b.shards)
	return err
}

// requireShards fails unless CreateTable has adopted those shards.
func (b *dynamoBed) requireShards(ctx context.Context, table string) error {
	shards, err := b.cluster.admin(table).shards(ctx, "--keyspace", dynamoKeyspace)
	if err == nil && len(shards) != b.shards {
		err = fmt.Errorf("table %s has %d shards in place of %d", table, len(shards), b.shards)
	}
	return err
}

// newItem returns the i-th item with new data and a new owner, so that its entry in an index moves.
func newItem(i int) dynamoItem {
	return dynamoItem{pairOf(i, rand.Uint64()), fmt.Sprintf("%016x", rand.Uint64())}
}

// queriedItem returns the i-th item of queriedTable.
func queriedItem(i int) dynamoItem { return dynamoItem{pairOf(i, 0), fmt.Sprint(i % queryOwners)} }

// newItems returns new versions of so many different items. Their keys are hashes, so neighbours share nothing.
func (b *dynamoBed) newItems(count int) []dynamoItem {
	items, first := make([]dynamoItem, count), rand.IntN(b.items)
	for i := range items {
		items[i] = newItem((first + i) % b.items)
	}
	return items
}
