package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
)

// startRaft runs three raftkv servers and connects to their leader.
func (l *lab) startRaft(ctx context.Context) (*system, error) {
	r := &raftStore{}
	s := &system{name: "hashicorp/raft", dir: l.newDir(), store: r}
	addresses, err := l.addresses(6)
	if err != nil {
		return nil, err
	}
	endpoints, peers := addresses[:3], addresses[3:]
	for i, peer := range peers {
		if err := l.start(s, append([]string{l.raftBinary, filepath.Join(s.dir, fmt.Sprint(i)), endpoints[i], peer}, peers...)...); err != nil {
			return nil, err
		}
	}
	attempts, leader := 0, ""
	err = await(ctx, func(ctx context.Context) (err error) {
		attempts++
		leader = endpoints[attempts%len(endpoints)]
		if r[0], err = l.dialRaft(leader); err == nil {
			_, err = r.get(ctx, 0, keyOf(0))
		}
		return err
	})
	for caller := 1; caller < len(r) && err == nil; caller++ {
		r[caller], err = l.dialRaft(leader)
	}
	return s, err
}

func (l *lab) dialRaft(endpoint string) (raftConn, error) {
	conn, err := net.Dial("tcp", endpoint)
	if err != nil {
		return raftConn{}, err
	}
	l.clients = append(l.clients, func() { _ = conn.Close() })
	return raftConn{conn, bufio.NewReader(conn)}, nil
}

// raftStore has one connection per caller. Command raftkv describes the protocol.
type raftStore [maxCallers]raftConn

func (r *raftStore) put(_ context.Context, caller int, p pair) error {
	_, err := r[caller].call(p)
	return err
}

func (r *raftStore) get(_ context.Context, caller int, key []byte) ([]byte, error) {
	return r[caller].call(pair{key: key})
}

type raftConn struct {
	requests io.Writer
	replies  *bufio.Reader
}

func (c raftConn) call(p pair) ([]byte, error) {
	if _, err := c.requests.Write(slices.Concat([]byte{byte(len(p.key)), byte(len(p.value))}, p.key, p.value)); err != nil {
		return nil, err
	}
	length, err := c.replies.ReadByte()
	if err != nil {
		return nil, err
	}
	value := make([]byte, length)
	_, err = io.ReadFull(c.replies, value)
	return value, err
}
