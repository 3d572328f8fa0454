// Command watcher prints the events of a prefix with their previous values, one revision to a line,
// in JSON. It builds with the packages of the working tree and of the newest release.
//
//	watcher CLIENT-DIR PREFIX FIRST-REVISION
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func main() {
	from, err := strconv.ParseInt(os.Args[3], 10, 64)
	check(err)
	c, err := client.Open(client.Options{Dir: os.Args[1], Timeout: 2 * time.Minute})
	check(err)
	defer c.Close()
	out := json.NewEncoder(os.Stdout)
	for revision, err := range c.Watch(context.Background(), kv.Prefix([]byte(os.Args[2])), client.WatchOptions{From: from, PrevKV: true}) {
		check(err)
		check(out.Encode(revision))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
