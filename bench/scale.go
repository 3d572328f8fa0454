package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
)

const (
	callersPerNode = 64
	maxNodes       = 256
	tableName      = "bench"
)

// scale measures what a put into one table costs as the nodes and the callers grow together.
func scale(ctx context.Context, o options, l *lab) (*report, error) {
	var trials []*trial
	for _, nodes := range o.nodes {
		for _, v := range o.variants() {
			trials = append(trials, &trial{load: mix{"put", 100, callersPerNode * nodes}, row: fmt.Sprint("scale/", nodes), system: v.name,
				start: func() (*system, error) { return l.startTable(ctx, v, nodes) }})
		}
	}
	measured, err := l.runTrials(ctx, o, trials, measureLoad)
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "nodes", yLabel: "server CPU µs per put"}
	r.table("Nodes", "Callers", "System", "Puts/s", "Server CPU µs/put", "× first size", "Busiest server", "p50 ms", "p99 ms", "p99.9 ms", "Peak MiB per server")
	first := map[string]*trial{} // by system
	for _, t := range measured {
		if first[t.system] == nil {
			first[t.system] = t
		}
		nodes := t.load.callers / callersPerNode
		r.row([]string{fmt.Sprint(nodes), fmt.Sprint(t.load.callers), t.system}, t.rate(), t.cpuMicros(), t.cpuMicros()/first[t.system].cpuMicros(),
			t.busiestMicros(), t.percentileMillis(50), t.percentileMillis(99), t.percentileMillis(99.9), t.serverMiB)
		r.point(t.system, float64(nodes), t.cpuMicros())
	}
	return r, nil
}

// startTable runs a cluster with a table. Flags are those of tagma table create.
func (l *lab) startTable(ctx context.Context, v variant, nodes int, flags ...string) (*system, error) {
	s := l.newTagma(v)
	if err := l.launchTagma(ctx, s, v, nodes, "--group-size", fmt.Sprint(groupSize)); err != nil {
		return nil, err
	}
	for _, m := range s.monitors {
		if err := await(ctx, m.ready); err != nil {
			return nil, err
		}
	}
	if err := launch.Run(ctx, v.binary, append([]string{"table", "create", tableName, "--dir", s.dir, "--timeout", patience.String()}, flags...)...); err != nil {
		return nil, err
	}
	c, err := l.dialTagma(s.dir)
	if err != nil {
		return nil, err
	}
	table, err := c.Table(ctx, tableName)
	if err != nil {
		return nil, err
	}
	s.store, s.history, s.accounts = tagmaKeys{table}, tableHistory{table}, tableBank{table}
	return s, requireSpread(ctx, v.binary, s)
}

// requireSpread fails unless every node holds a part of the table: idle nodes would make a large cluster look cheap.
func requireSpread(ctx context.Context, binary string, s *system) error {
	cmd := exec.CommandContext(ctx, binary, "table", "describe", tableName, "--dir", s.dir, "--timeout", patience.String(), "-w", "json")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	var table struct{ Placement []struct{ Nodes []int } }
	if err == nil {
		err = json.Unmarshal(out, &table)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	holders := map[int]bool{}
	for _, shard := range table.Placement {
		for _, id := range shard.Nodes {
			holders[id] = true
		}
	}
	if len(holders) != len(s.servers) {
		return fmt.Errorf("the table is on only %d of %d nodes", len(holders), len(s.servers))
	}
	return nil
}

type tableHistory struct{ table *client.Table }

func (h tableHistory) compact(ctx context.Context) error { return h.table.Compact(ctx, 0) }
