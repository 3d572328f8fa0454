// Command halfdelete leaves the count of a long range behind. It sends a delete once, whereas package client
// would send it again until it has run. scripts/fixtures.sh builds it with the commit that froze protocol version 8.
//
//	halfdelete CLUSTER-DIR KEYSPACE PREFIX
package main

import (
	"context"
	"encoding/binary"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
)

func main() {
	log.SetFlags(log.Lshortfile)
	dir, keyspace, keys := filepath.Join(os.Args[1], "client"), os.Args[2], kv.Prefix([]byte(os.Args[3]))
	genesis, key := must(client.ReadGenesis(filepath.Join(dir, client.GenesisFile))), must(client.ReadKey(filepath.Join(dir, client.KeyFile)))
	node := must(genesis.First()).Nodes[0]
	link := transport.Dial(transport.DialOptions{Address: node.Address, Want: transport.Key(node.Key), Identity: must(transport.NewIdentity(key)), Inbox: transport.NewInbox(0)})
	defer link.Close()

	q := pbft.Request{Keyspace: []byte(keyspace), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(time.Now().UnixMilli()))
	marker := kv.Put{Key: []byte("asked")}
	request := pbft.NewRequest(must(genesis.Config()), auth.NewSigner(key), q, [][]byte{marker.Encode(), kv.DeleteRange{Interval: keys}.Encode()})

	c := must(client.Open(client.Options{Dir: dir, Keyspace: keyspace, Timeout: time.Minute}))
	defer c.Close()
	count := func(keys kv.Interval) int64 {
		return must(c.Execute(context.Background(), kv.Range{Interval: keys, CountOnly: true})).Reply.(kv.RangeReply).Count
	}
	for deadline := time.Now().Add(time.Minute); count(kv.Key(marker.Key)) == 0; {
		if time.Now().After(deadline) {
			log.Fatal("the request has not run")
		}
		link.Send(request.Frame().Raw()) // it runs only once
	}
	if count(keys) == 0 {
		log.Fatal("the delete has not waited for a count")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Output(2, err.Error())
		os.Exit(1)
	}
	return value
}
