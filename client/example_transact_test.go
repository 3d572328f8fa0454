package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// An order is placed and the stock is changed together, although they are in different keyspaces.
func ExampleClient_Transact() {
	c, stop := exampleClient(nil)
	defer stop()

	order, item := []byte("1042"), []byte("piano")
	replies, err := c.Transact(context.Background(),
		c.Keyspace("orders").Part(kv.Txn{Compares: []kv.Compare{kv.Absent(order)}, Then: []kv.Op{kv.Put{Key: order, Value: item}}}),
		c.Keyspace("reserved").Part(kv.Txn{Compares: []kv.Compare{kv.Absent(item)}, Then: []kv.Op{kv.Put{Key: item, Value: order}}}),
	)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("placed:", replies[0].Succeeded)
	// Output: placed: true
}

// A transfer reads two accounts and writes both. A snapshot never shows half of it.
func ExampleTable_Update() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()
	accounts, err := c.CreateTable(ctx, "accounts", client.TableOptions{TableLayout: client.TableLayout{Shards: 4}})
	if err != nil {
		log.Fatal(err)
	}
	ann, bob := []byte("ann"), []byte("bob")
	if _, _, err := accounts.Put(ctx, kv.Put{Key: ann, Value: []byte("100")}); err != nil {
		log.Fatal(err)
	}

	err = accounts.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(ann, bob)
		if err != nil {
			return err
		}
		from, _ := strconv.Atoi(string(pairs[0].Value))
		to, _ := strconv.Atoi(string(pairs[1].Value)) // 0 for a new account
		if from < 30 {
			return errors.New("insufficient funds")
		}
		tx.Put(ann, fmt.Append(nil, from-30))
		tx.Put(bob, fmt.Append(nil, to+30))
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}

	snapshot, err := accounts.Snapshot(ctx)
	if err != nil {
		log.Fatal(err)
	}
	err = snapshot.Pages(ctx, kv.Range{Interval: kv.Interval{Key: []byte("a"), End: []byte("z")}}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			fmt.Println(string(pair.Key), string(pair.Value))
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// ann 70
	// bob 30
}
