package main

import (
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/lab/launch"
)

type pair struct{ key, value []byte }

// store is the client of a system. A caller has one operation in flight.
type store interface {
	put(ctx context.Context, caller int, p pair) error
	get(ctx context.Context, caller int, key []byte) ([]byte, error)
}

// bulkStore is the client of a system with transactions.
type bulkStore interface {
	putAll(ctx context.Context, pairs []pair) error
	count(ctx context.Context) (int, error)
	deletePrefix(ctx context.Context, prefix string) error
}

// history is the client of a system that keeps old revisions.
type history interface {
	compact(ctx context.Context) error
}

// system is a running cluster and a way to reach it.
type system struct {
	name      string
	dir       string
	servers   []*launch.Process
	addresses []string // at which the nodes or members serve clients
	endpoint  string   // of the etcd API, if store uses it
	store     store
	bulk      bulkStore // nil for hashicorp/raft and for a table
	history   history   // nil for hashicorp/raft and Pebble
	accounts  bankStore // nil for hashicorp/raft and for a keyspace
	monitors  []monitor // of Tagma's nodes on loopback, by node
}

// nodesOnly returns the nodes of a Tagma cluster on loopback without its gateways, to measure their usage.
func (s *system) nodesOnly() *system { return &system{servers: s.servers[:len(s.monitors)]} }

// usage is the sum over a system's servers. serverMiB is the resident memory of the median one.
type usage struct{ cpuSeconds, residentMiB, serverMiB, diskMiB float64 }

// processUsage leaves out the disk.
func (s *system) processUsage() (u usage, err error) {
	costs, err := s.costs()
	var resident []float64
	for _, c := range costs {
		u.cpuSeconds, u.residentMiB, resident = u.cpuSeconds+c.cpuSeconds, u.residentMiB+c.residentMiB, append(resident, c.residentMiB)
	}
	if slices.Sort(resident); len(resident) > 0 {
		u.serverMiB = resident[len(resident)/2]
	}
	return u, err
}

func (s *system) usage() (usage, error) {
	u, err := s.processUsage()
	if err != nil {
		return u, err
	}
	err = eachFile(s.dir, func(f dataFile) error {
		u.diskMiB += float64(f.diskBytes) / mib
		return nil
	})
	return u, err
}
