package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Pages reads a range of any size at one revision, which may be an earlier one.
func ExampleClient_Pages() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()
	_, first, err := c.Put(ctx, kv.Put{Key: []byte("fruit/apple"), Value: []byte("red")})
	exitOn(err)
	_, last, err := c.Put(ctx, kv.Put{Key: []byte("fruit/pear"), Value: []byte("green")})
	exitOn(err)

	fruit := kv.Range{Interval: kv.Prefix([]byte("fruit/"))}
	err = c.Pages(ctx, fruit, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			fmt.Printf("%s = %s\n", pair.Key, pair.Value)
		}
		return nil
	})
	exitOn(err)

	exitOn(c.Compact(ctx, last))
	fruit.Revision = first
	_, _, err = c.Range(ctx, fruit)
	fmt.Println("compacted:", errors.Is(err, kv.CodeCompacted))
	// Output:
	// fruit/apple = red
	// fruit/pear = green
	// compacted: true
}

// A compare-and-swap writes only if the key has not changed since it was read.
func ExampleClient_Txn_compareAndSwap() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx, key := context.Background(), []byte("jobs/1")
	job, _, err := c.Get(ctx, key)
	exitOn(err)

	for range 2 {
		reply, _, err := c.Txn(ctx, kv.Txn{
			Compares: []kv.Compare{kv.ModIs(key, job.Mod)},
			Then:     []kv.Op{kv.Put{Key: key, Value: []byte("running")}},
		})
		exitOn(err)
		fmt.Println("swapped:", reply.Succeeded)
	}
	// Output:
	// swapped: true
	// swapped: false
}

// A watch from the revision after a read misses nothing that was written in between.
func ExampleClient_Watch_afterARead() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx, jobs := context.Background(), kv.Prefix([]byte("jobs/"))
	_, revision, err := c.Range(ctx, kv.Range{Interval: jobs})
	exitOn(err)
	_, last, err := c.Put(ctx, kv.Put{Key: []byte("jobs/1"), Value: []byte("done")})
	exitOn(err)

	for change, err := range c.Watch(ctx, jobs, client.WatchOptions{From: revision + 1}) {
		exitOn(err)
		for _, event := range change.Events {
			fmt.Printf("%s = %s\n", event.KV.Key, event.KV.Value)
		}
		if change.Number == last {
			break
		}
	}
	// Output: jobs/1 = done
}

// A lock is a leased key, so it is released when its holder dies.
func ExampleClient_Lock() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()

	lease, err := c.Grant(ctx, 600) // the TTL in seconds
	exitOn(err)
	alive, lost := context.WithCancelCause(ctx)
	defer lost(nil)
	go func() { lost(c.Keep(alive, lease.ID)) }() // Keep returns once the lease may have expired
	held, err := c.Lock(alive, "scheduler", lease.ID, []byte("worker 1"), nil)
	exitOn(err)

	fmt.Println("has a fencing token:", held.Created > 0)
	_, _, err = c.Delete(alive, kv.DeleteRange{Interval: kv.Key(held.Key)}) // unlocks
	exitOn(err)
	// Output: has a fencing token: true
}

// A lease belongs to one route of a table, whose own client grants it.
func ExampleTable_Route() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()
	layout := client.TableLayout{RouteSeparator: "/"} // one customer's keys stay together
	orders, err := c.CreateTable(ctx, "orders", client.TableOptions{TableLayout: layout})
	if errors.Is(err, client.ErrTableExists) {
		orders, err = c.Table(ctx, "orders")
	}
	exitOn(err)

	ann, err := orders.Route(kv.Prefix([]byte("ann/")))
	exitOn(err)
	lease, err := ann.Grant(ctx, 600)
	exitOn(err)
	_, _, err = orders.Put(ctx, kv.Put{Key: []byte("ann/cart"), Lease: lease.ID})
	exitOn(err)
	cart, _, err := orders.Get(ctx, []byte("ann/cart"))
	exitOn(err)
	fmt.Println("leased:", cart.Lease == lease.ID)
	// Output: leased: true
}

func ExampleClient_GetVerified() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()
	_, _, err := c.Put(ctx, kv.Put{Key: []byte("owner"), Value: []byte("ann")})
	exitOn(err)

	pair, _, _, err := c.GetVerified(ctx, []byte("owner"), client.VerifyOptions{MaxAge: 5 * time.Second})
	exitOn(err)
	fmt.Println(string(pair.Value))
	// Output: ann
}
