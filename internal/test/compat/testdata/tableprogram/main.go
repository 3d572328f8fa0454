// Command tableprogram uses the fixture's table as an application does. Its
// arguments are a client directory and a cursor.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c, err := client.Open(client.Options{Dir: os.Args[1], Timeout: time.Minute})
	check(err)
	defer c.Close()
	orders, err := c.Table(ctx, "orders")
	check(err)
	for r, err := range orders.Watch(ctx, kv.Prefix([]byte("note/")), client.TableWatchOptions{Cursor: os.Args[2]}) {
		check(err)
		fmt.Printf("resumed at %s\n", r.Events[0].KV.Key)
		break
	}
	all, _, err := orders.Range(ctx, kv.Range{Interval: kv.Prefix([]byte("user"))})
	check(err)
	fmt.Println(len(all.KVs), "users in", orders.Layout().Shards, "shards")

	key := []byte("program/cart")
	route, err := orders.Route(kv.Interval{Key: key})
	check(err)
	lease, err := route.Grant(ctx, 600)
	check(err)
	reply, _, err := orders.Txn(ctx, kv.Txn{Compares: []kv.Compare{{Interval: kv.Interval{Key: key}, Target: kv.TargetCreate}},
		Then: []kv.Op{kv.Put{Key: key, Value: []byte("book"), Lease: lease.ID}}})
	check(err)
	direct, _, err := c.Keyspace(orders.Keyspaces()[orders.ShardOf(key)]).Get(ctx, key)
	check(err)
	_, _, v, err := route.GetVerified(ctx, key, client.VerifyOptions{Receipt: true})
	check(err)
	receipt, err := client.VerifyReceipt(c.Genesis(), v.Receipt, nil)
	check(err)
	fmt.Printf("%v %s %s %v\n", reply.Succeeded, direct.Value, receipt.Reply.KVs[0].Value, receipt.InTable())
	_, err = route.Revoke(ctx, lease.ID)
	check(err)
	_, found, err := orders.Get(ctx, key)
	check(err)
	fmt.Println(found)
}
