// Command teller runs contended transactions on the table "bank". It builds with the packages of
// every release that has transactions across routes.
//
//	teller CLIENT-DIR NAME
//
// Each of its callers pays one unit from the key "hot" to a key of its own, again and again. It prints
// "served" once each has paid ten times. After an interrupt it prints the number of payments, and exits.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const callers, enough = 3, 10

var ctx = context.Background()

func main() {
	running, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	c, err := client.Open(client.Options{Dir: os.Args[1], Timeout: 2 * time.Minute})
	check(err)
	defer c.Close()
	bank, err := c.Table(ctx, "bank")
	check(err)
	var paid, served atomic.Int64
	var calling sync.WaitGroup
	for caller := range callers {
		calling.Go(func() {
			for n := 1; running.Err() == nil; n++ {
				pay(bank, ownKey(bank, os.Args[2], caller))
				paid.Add(1)
				if n%5 == 0 {
					audit(bank, n%10 == 0 && caller == 0)
				}
				if n == enough && served.Add(1) == callers {
					fmt.Println("served")
				}
			}
		})
	}
	calling.Wait()
	fmt.Println(paid.Load())
}

var hot = []byte("hot")

// ownKey returns a key in another shard than the hot one.
func ownKey(bank *client.Table, name string, caller int) []byte {
	for n := 0; ; n++ {
		if key := fmt.Appendf(nil, "%s-%d-%d", name, caller, n); bank.ShardOf(key) != bank.ShardOf(hot) {
			return key
		}
	}
}

func pay(bank *client.Table, to []byte) {
	check(bank.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(hot, to)
		if err == nil {
			tx.Put(hot, fmt.Append(nil, total(pairs[0])-1))
			tx.Put(to, fmt.Append(nil, total(pairs[1])+1))
		}
		return err
	}))
}

// audit requires a total of 0 in a snapshot, or in a transaction that reads the keys of the tellers "old" and "new".
func audit(bank *client.Table, snapshot bool) {
	var pairs []kv.KV
	if snapshot {
		s, err := bank.Snapshot(ctx)
		check(err)
		check(s.Pages(ctx, kv.Range{Interval: kv.Interval{Key: []byte("a"), End: []byte("z")}}, func(page kv.RangeReply, _ int64) error {
			pairs = append(pairs, page.KVs...)
			return nil
		}))
	} else {
		reads := []kv.Op{kv.Range{Interval: kv.Key(hot)}}
		for caller := range callers {
			reads = append(reads, kv.Range{Interval: kv.Key(ownKey(bank, "old", caller))}, kv.Range{Interval: kv.Key(ownKey(bank, "new", caller))})
		}
		reply, _, err := bank.Txn(ctx, kv.Txn{Then: reads})
		check(err)
		for _, r := range reply.Replies {
			pairs = append(pairs, r.(kv.RangeReply).KVs...)
		}
	}
	if total(pairs...) != 0 {
		log.Fatalf("an audit (snapshot: %t) has read half a payment: %+v", snapshot, pairs)
	}
}

func total(pairs ...kv.KV) (sum int) {
	for _, p := range pairs {
		amount, _ := strconv.Atoi(string(p.Value)) // a missing key holds 0
		sum += amount
	}
	return sum
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
