package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

var workloads = map[string]func(context.Context, options, *lab) (*report, error){
	"hot": hot, "volume": volume, "growth": growth, "overwrite": overwrite, "links": links,
	"sustained": sustained, "scale": scale, "restart": restart, "smallbank": smallBank,
	"control-plane": controlPlane, "etcd-benchmark": etcdBenchmark, "fleet": runFleet, "dynamodb": dynamoDB, "distance": distance,
}

func (o options) needsEtcd(workload string) bool {
	if workload == "fleet" {
		return slices.ContainsFunc(o.fleet.systems, func(name string) bool { return name != "tagma" })
	}
	if workload == "volume" {
		return slices.Contains(o.volume.systems, "etcd")
	}
	return workload != "scale" && workload != "restart" && workload != "dynamodb"
}

func run(ctx context.Context, o options) (err error) {
	switch {
	case len(o.record) > 0:
		err = recordSections(ctx, o)
	case !o.publish:
		_, err = runWorkloads(ctx, o)
	}
	if err == nil && o.publish {
		err = publish(filepath.Join(o.out, recordsFile), "../docs/performance.md", "../README.md")
	}
	return err
}

// runWorkloads builds the servers and runs each workload on fresh data directories. It returns their figures.
func runWorkloads(ctx context.Context, o options) (cells []cell, err error) {
	if slices.Contains(o.workloads, "links") { // before the long builds
		if err := netns.Check(); err != nil {
			return nil, err
		}
	}
	if slices.Contains(o.workloads, "distance") {
		if err := netns.CheckSites(); err != nil {
			return nil, err
		}
	}
	dir, err := os.MkdirTemp("", "tagma-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	log.Print("building the servers")
	etcd, raft, tool := cmp.Or(o.etcd, filepath.Join(dir, "etcd")), filepath.Join(dir, "raftkv"), filepath.Join(dir, "benchmark")
	err = os.MkdirAll(o.out, 0o755)
	if err == nil && o.etcd == "" && slices.ContainsFunc(o.workloads, o.needsEtcd) {
		err = launch.Run(ctx, "go", "build", "-o", etcd, "go.etcd.io/etcd/server/v3")
	}
	if err == nil && slices.Contains(o.workloads, "hot") {
		err = launch.Run(ctx, "go", "build", "-o", raft, "./raftkv")
	}
	if err == nil && slices.Contains(o.workloads, "etcd-benchmark") {
		err = launch.Run(ctx, "go", "build", "-o", tool, etcdToolPackage)
	}
	if err == nil && o.tagma == "" {
		o.tagma = "../bin/tagma"
		err = launch.Run(ctx, "make", "-C", "..", "build")
	}
	if err != nil {
		return nil, err
	}
	for _, name := range o.workloads {
		l := &lab{dir: filepath.Join(dir, name), etcdBinary: etcd, raftBinary: raft, toolBinary: tool}
		r, err := workloads[name](ctx, o, l)
		if err != nil {
			l.printLogs()
		}
		if err == nil && len(r.cells) == 0 {
			err = fmt.Errorf("-only %q matches no row; see -help for their names", o.only)
		}
		if err = errors.Join(err, l.close()); err == nil {
			err = r.write(filepath.Join(o.out, name))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		cells = append(cells, r.cells...)
	}
	log.Printf("tables and plots are in %s", o.out)
	return cells, nil
}
