package main

import (
	"context"
	"log"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// programs has the paths of the binaries that workloads start. A path is empty until a workload needs it.
// They are built in dir, so that a later change or build of the checkout does not reach a benchmark that is running.
type programs struct {
	dir                                string
	etcd, etcdutl, raft, agents, tagma string
	tool                               string // etcd's benchmark tool
}

// checkNetwork fails if a workload needs network namespaces, and cannot make them.
func (o options) checkNetwork() error {
	if slices.Contains(o.workloads, "links") {
		return netns.Check()
	}
	if slices.Contains(o.workloads, "distance") {
		return netns.CheckSites()
	}
	return nil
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

// build adds the programs that the workloads of o still lack.
func (p *programs) build(ctx context.Context, o options) error {
	goBuild := func(source string) func(string) error {
		return func(binary string) error { return launch.Run(ctx, "go", "build", "-o", binary, source) }
	}
	for _, program := range []struct {
		name   string
		path   *string
		needed bool
		build  func(binary string) error
	}{
		{"etcd", &p.etcd, slices.ContainsFunc(o.workloads, o.needsEtcd), goBuild("go.etcd.io/etcd/server/v3")},
		{"etcdutl", &p.etcdutl, o.needsEtcd("volume") && o.volume.has("restore"), goBuild("go.etcd.io/etcd/etcdutl/v3")},
		{"raftkv", &p.raft, slices.Contains(o.workloads, "hot"), goBuild("./raftkv")},
		{"benchmark", &p.tool, slices.Contains(o.workloads, "etcd-benchmark"), goBuild(etcdToolPackage)},
		{"agents", &p.agents, slices.Contains(o.workloads, "fleet"), func(binary string) error { return buildAgents(ctx, binary, o.fleet.client) }},
		{"tagma", &p.tagma, true, func(binary string) error { return buildTagma(ctx, binary) }},
	} {
		if !program.needed || *program.path != "" {
			continue
		}
		log.Printf("building %s", program.name)
		binary := filepath.Join(p.dir, program.name)
		if err := program.build(binary); err != nil {
			return err
		}
		*program.path = binary
	}
	return nil
}

func buildTagma(ctx context.Context, binary string) error {
	if err := launch.Run(ctx, "make", "-C", "..", "build"); err != nil {
		return err
	}
	return launch.Run(ctx, "cp", "../bin/tagma", binary)
}
