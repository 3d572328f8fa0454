package main

import (
	"bufio"
	"io"
	"net"
	"os"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

func startRaft(dir, self string, peers []string, state *table) (*raft.Raft, error) {
	snapshots, err := raft.NewFileSnapshotStore(dir, 1, os.Stderr)
	if err != nil {
		return nil, err
	}
	log, err := wal.Open(dir)
	if err != nil {
		return nil, err
	}
	cached, err := raft.NewLogCache(512, log)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(self, nil, 3, 10*time.Second, os.Stderr)
	if err != nil {
		return nil, err
	}
	config := raft.DefaultConfig()
	config.LocalID, config.BatchApplyCh = raft.ServerID(self), true
	var members raft.Configuration
	for _, peer := range peers {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(peer), Address: raft.ServerAddress(peer)})
	}
	if err := raft.BootstrapCluster(config, cached, log, snapshots, transport, members); err != nil {
		return nil, err
	}
	return raft.NewRaft(config, state, cached, log, snapshots, transport)
}

func serve(conn net.Conn, node *raft.Raft, state *table) error {
	for r := bufio.NewReader(conn); ; {
		lengths, err := r.Peek(2)
		if err != nil {
			return err
		}
		request := make([]byte, 2+int(lengths[0])+int(lengths[1]))
		if _, err := io.ReadFull(r, request); err != nil {
			return err
		}
		var reply []byte
		if key, value := split(request); len(value) > 0 {
			err = node.Apply(request, 0).Error()
		} else if err = node.VerifyLeader().Error(); err == nil {
			reply = state.get(key)
		}
		if err == nil {
			_, err = conn.Write(append([]byte{byte(len(reply))}, reply...))
		}
		if err != nil {
			return err
		}
	}
}

func split(request []byte) (key, value []byte) {
	end := 2 + int(request[0])
	return request[2:end], request[end:]
}
