package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

const tableName = "bench"

// startTable runs a cluster with a table, which has one shard in every group if allGroups is set.
// Flags are those of tagma table create.
func (l *lab) startTable(ctx context.Context, v variant, nodes int, allGroups bool, flags ...string) (*system, error) {
	s := l.newTagma(v)
	if err := l.launchGroups(ctx, s, v, nodes); err != nil {
		return nil, err
	}
	admin := tableAdmin{v.binary, s.dir}
	create := admin.create
	if allGroups {
		create = admin.createInAllGroups
	}
	if err := create(ctx, flags...); err != nil {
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
	return s, admin.requireSpread(ctx, nodes)
}

// launchGroups starts nodes that form groups of four, and waits until they are ready.
func (l *lab) launchGroups(ctx context.Context, s *system, v variant, nodes int) error {
	if err := l.launchTagma(ctx, s, v, nodes, "--group-size", fmt.Sprint(groupSize)); err != nil {
		return err
	}
	for _, m := range s.monitors {
		if err := await(ctx, m.ready); err != nil {
			return err
		}
	}
	return nil
}

// tableAdmin runs the commands that create and place the table.
type tableAdmin struct{ binary, dir string }

func (a tableAdmin) args(command ...string) []string {
	return append(command, "--dir", a.dir, "--timeout", patience.String())
}

// query returns the JSON output of a command that waits for the cluster.
func query[T any](ctx context.Context, a tableAdmin, command ...string) (T, error) {
	return outputOf[T](ctx, a.binary, a.args(command...)...)
}

// outputOf returns the JSON output of any command.
func outputOf[T any](ctx context.Context, binary string, args ...string) (T, error) {
	return outputOn[T](ctx, nil, binary, args...)
}

// outputOn is outputOf on a host.
func outputOn[T any](ctx context.Context, host *netns.Host, binary string, args ...string) (answer T, err error) {
	var out, complaints bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, append(args, "-w", "json")...)
	cmd.Stdout, cmd.Stderr = &out, &complaints
	err = host.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err == nil {
		err = json.Unmarshal(out.Bytes(), &answer)
	}
	if err != nil {
		return answer, fmt.Errorf("%s: %w: %s", cmd, err, bytes.TrimSpace(complaints.Bytes()))
	}
	return answer, nil
}

type placedShard struct {
	Name  string
	Group uint64
	Nodes []int
}

func (a tableAdmin) shards(ctx context.Context) ([]placedShard, error) {
	table, err := query[struct{ Placement []placedShard }](ctx, a, "table", "describe", tableName)
	return table.Placement, err
}

func (a tableAdmin) create(ctx context.Context, flags ...string) error {
	return launch.Run(ctx, a.binary, append(a.args("table", "create", tableName), flags...)...)
}

// createInAllGroups creates as many shards as there are groups that own keyspaces, and moves those
// that share a group to the groups that got none.
func (a tableAdmin) createInAllGroups(ctx context.Context, flags ...string) error {
	type group struct {
		Group uint64
		Share float64
	}
	cluster, err := query[struct{ Groups []group }](ctx, a, "group", "ls")
	if err != nil {
		return err
	}
	vacant := slices.DeleteFunc(cluster.Groups, func(g group) bool { return g.Share == 0 })
	if err := a.create(ctx, append(flags, "--shards", fmt.Sprint(len(vacant)))...); err != nil {
		return err
	}
	shards, err := a.shards(ctx)
	if err != nil {
		return err
	}
	var surplus []placedShard
	for _, shard := range shards {
		if i := slices.IndexFunc(vacant, func(g group) bool { return g.Group == shard.Group }); i >= 0 {
			vacant = slices.Delete(vacant, i, i+1)
		} else {
			surplus = append(surplus, shard)
		}
	}
	for i, shard := range surplus {
		if err := launch.Run(ctx, a.binary, a.args("keyspace", "move", shard.Name, fmt.Sprint(vacant[i].Group), "--wait")...); err != nil {
			return err
		}
	}
	return nil
}

// requireSpread fails unless every node holds as many shards. Idle nodes would make a large cluster
// look cheap in total, and a node with more shards would limit its capacity.
func (a tableAdmin) requireSpread(ctx context.Context, nodes int) error {
	shards, err := a.shards(ctx)
	if err != nil {
		return err
	}
	held := map[int]int{}
	for _, shard := range shards {
		for _, id := range shard.Nodes {
			held[id]++
		}
	}
	if counts := slices.Sorted(maps.Values(held)); len(counts) != nodes || counts[0] != counts[nodes-1] {
		return fmt.Errorf("the table is not evenly spread over %d nodes, which have these numbers of shards: %v; try -all-groups", nodes, held)
	}
	return nil
}

type tableHistory struct{ table *client.Table }

func (h tableHistory) compact(ctx context.Context) error { return h.table.Compact(ctx, 0) }
