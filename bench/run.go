package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
)

var workloads = map[string]func(context.Context, options, *lab) (*report, error){
	"hot": hot, "volume": volume, "growth": growth, "overwrite": overwrite, "links": links,
	"sustained": sustained, "scale": scale, "restart": restart, "smallbank": smallBank,
	"control-plane": controlPlane, "etcd-benchmark": etcdBenchmark, "fleet": runFleet, "dynamodb": dynamoDB, "distance": distance,
}

func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "tagma-programs-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	var records []record
	switch {
	case len(o.record) > 0:
		records, err = recordSections(ctx, o, &programs{dir: dir})
	case o.publish:
		records, err = latestRecords(filepath.Join(o.out, recordsFile))
	default:
		_, err = runWorkloads(ctx, o, &programs{dir: dir, etcd: o.etcd, tagma: o.tagma})
	}
	if err != nil || !o.publish {
		return err
	}
	return publish(records, "../docs/performance.md", "../README.md")
}

// runWorkloads builds the missing programs and runs each workload on fresh data directories. It returns their figures.
func runWorkloads(ctx context.Context, o options, p *programs) (cells []cell, err error) {
	if err := o.checkNetwork(); err != nil { // before the long builds
		return nil, err
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return nil, err
	}
	if err := p.build(ctx, o); err != nil {
		return nil, err
	}
	o.tagma = p.tagma
	dir, err := os.MkdirTemp("", "tagma-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, name := range o.workloads {
		l := &lab{dir: filepath.Join(dir, name), etcdBinary: p.etcd, raftBinary: p.raft, toolBinary: p.tool, etcdutlBinary: p.etcdutl, agentsBinary: p.agents}
		r, err := workloads[name](ctx, o, l)
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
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
