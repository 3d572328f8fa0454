package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func Example() {
	options, stop := exampleCluster(nil) // in a program: client.Options{Dir: "tagma-demo"}
	defer stop()
	c, err := client.Open(options)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx := context.Background()
	if _, _, err := c.Put(ctx, kv.Put{Key: []byte("greeting"), Value: []byte("hello")}); err != nil {
		log.Fatal(err)
	}
	pair, found, err := c.Get(ctx, []byte("greeting"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(pair.Value), found)
	// Output: hello true
}

// A comparison makes a write safe to retry after an unknown outcome: whichever
// copy arrives second changes nothing.
func ExampleClient_Txn() {
	c, stop := exampleClient(nil)
	defer stop()

	key := []byte("orders/1042")
	createOnce := kv.Txn{
		Compares: []kv.Compare{{Interval: kv.Interval{Key: key}, Target: kv.TargetCreate, Relation: kv.Equal, Number: 0}},
		Then:     []kv.Op{kv.Put{Key: key, Value: []byte("placed")}},
	}
	for range 2 {
		reply, _, err := c.Txn(context.Background(), createOnce)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("created:", reply.Succeeded)
	}
	// Output:
	// created: true
	// created: false
}

func ExampleClient_Watch() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()

	changes := c.Watch(ctx, kv.Prefix([]byte("jobs/")), client.WatchOptions{})
	for _, key := range []string{"other", "jobs/1"} {
		if _, _, err := c.Put(ctx, kv.Put{Key: []byte(key), Value: []byte("queued")}); err != nil {
			log.Fatal(err)
		}
	}
	for revision, err := range changes {
		if err != nil {
			log.Fatal(err)
		}
		for _, e := range revision.Events {
			fmt.Printf("%s = %s\n", e.KV.Key, e.KV.Value)
		}
		break // ends the watch
	}
	// Output: jobs/1 = queued
}

func ExampleClient_Grant() {
	c, stop := exampleClient(nil)
	defer stop()
	ctx := context.Background()

	lease, err := c.Grant(ctx, 600) // c.Keep(ctx, lease.ID) would keep it alive
	if err != nil {
		log.Fatal(err)
	}
	key := []byte("workers/1")
	if _, _, err := c.Put(ctx, kv.Put{Key: key, Lease: lease.ID}); err != nil {
		log.Fatal(err)
	}
	if _, err := c.Revoke(ctx, lease.ID); err != nil {
		log.Fatal(err)
	}
	_, found, err := c.Get(ctx, key)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("TTL:", lease.TTL, "found:", found)
	// Output: TTL: 600 found: false
}

// journal is a machine.Reader: "show" returns its text, and any other operation
// is appended to it.
type journal struct{}

func (j journal) Execute(rows machine.Rows, call machine.Call) []byte {
	text, _, readOnly := j.Read(rows, call)
	if !readOnly {
		text = append(text, call.Op...)
		rows.Set([]byte("text"), text)
	}
	return text
}

func (j journal) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	text, _ := rows.Get([]byte("text"))
	return append([]byte{}, text...), j.Version(rows), string(call.Op) == "show"
}

func (journal) Version(rows machine.Rows) uint64 {
	text, _ := rows.Get([]byte("text"))
	return uint64(len(text))
}

func ExampleClient_Read() {
	c, stop := exampleClient(journal{}) // the nodes run a machine.Reader
	defer stop()
	ctx := context.Background()

	if _, err := c.Do(ctx, []byte("first entry")); err != nil {
		log.Fatal(err)
	}
	text, err := c.Read(ctx, []byte("show"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(text))
	// Output: first entry
}
