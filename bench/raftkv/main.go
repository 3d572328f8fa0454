package main

import (
	"log"
	"net"
	"os"
)

func main() {
	if len(os.Args) < 5 {
		log.Fatal("usage: raftkv DIR CLIENT-ADDRESS RAFT-ADDRESS PEER-ADDRESS...")
	}
	state := &table{values: map[string][]byte{}}
	node, err := startRaft(os.Args[1], os.Args[3], os.Args[4:], state)
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			log.Print(serve(conn, node, state))
			_ = conn.Close()
		}()
	}
}
