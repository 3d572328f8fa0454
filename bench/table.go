package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"os/exec"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
	"github.com/tagma-db/tagma/kv"
)

const (
	tableName = "bench"
	// shardsPerGroup is what a table has once it has grown to between 8 and 16 GiB for each group.
	shardsPerGroup = 16
)

// tableCluster is a running cluster whose groups have four members.
type tableCluster struct {
	*system
	binary string
	groups []uint64 // that own keyspaces
}

func (l *lab) startGroups(ctx context.Context, v variant, nodes int) (tableCluster, error) {
	c := tableCluster{system: l.newTagma(v), binary: v.binary}
	if err := l.launchGroups(ctx, c.system, v, nodes); err != nil {
		return c, err
	}
	type group struct {
		Group uint64
		Share float64
	}
	listed, err := query[struct{ Groups []group }](ctx, c.admin(tableName), "group", "ls")
	for _, g := range listed.Groups {
		if g.Share > 0 {
			c.groups = append(c.groups, g.Group)
		}
	}
	return c, err
}

// shards returns the number of shards that a value of -shards stands for.
func (c tableCluster) shards(flag int) int { return cmp.Or(flag, shardsPerGroup*len(c.groups)) }

func (c tableCluster) admin(table string) tableAdmin { return tableAdmin{c.binary, c.dir, table} }

// createTables creates so many shards, and makes them the cluster's store. A table starts with at most
// client.MaxShards, so more than that take several tables, of which only the first has a history and accounts.
// Flags are those of tagma table create.
func (l *lab) createTables(ctx context.Context, c tableCluster, shards int, flags ...string) (admins []tableAdmin, _ error) {
	home, err := l.dialTagma(c.dir)
	if err != nil {
		return nil, err
	}
	var tables tableSet
	for left := (shards + client.MaxShards - 1) / client.MaxShards; left > 0; left-- {
		admin := c.admin(fmt.Sprint(tableName, "-", len(tables)))
		if err := admin.create(ctx, shards/left, flags...); err != nil {
			return nil, err
		}
		table, err := home.Table(ctx, admin.table)
		if err != nil {
			return nil, err
		}
		admins, tables = append(admins, admin), append(tables, table)
		shards -= shards / left
	}
	c.store, c.history, c.accounts = tagmaKeys{tables}, tableHistory{tables[0]}, tableBank{tables[0]}
	return admins, nil
}

// tableSet keeps each key in one of its tables.
type tableSet []*client.Table

func (s tableSet) of(key []byte) *client.Table { return s[int(crc32.ChecksumIEEE(key))%len(s)] }

func (s tableSet) Get(ctx context.Context, key []byte) (kv.KV, bool, error) {
	return s.of(key).Get(ctx, key)
}

func (s tableSet) Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error) {
	return s.of(op.Key).Put(ctx, op)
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

// tableAdmin runs the commands that create and place a table.
type tableAdmin struct{ binary, dir, table string }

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

func (a tableAdmin) shards(ctx context.Context, flags ...string) ([]placedShard, error) {
	table, err := query[struct{ Placement []placedShard }](ctx, a, append([]string{"table", "describe", a.table}, flags...)...)
	return table.Placement, err
}

// placementOf returns the shards of some tables.
func placementOf(ctx context.Context, tables []tableAdmin) (shards []placedShard, _ error) {
	for _, a := range tables {
		placed, err := a.shards(ctx)
		if err != nil {
			return nil, err
		}
		shards = append(shards, placed...)
	}
	return shards, nil
}

func (a tableAdmin) create(ctx context.Context, shards int, flags ...string) error {
	return launch.Run(ctx, a.binary, append(a.args("table", "create", a.table, "--shards", fmt.Sprint(shards)), flags...)...)
}

// spread moves shards until every group has as many, if their number allows that. Idle nodes would make a large
// cluster look cheap in total, and a node with more shards would limit its capacity.
func (c tableCluster) spread(ctx context.Context, tables []tableAdmin) error {
	shards, err := placementOf(ctx, tables)
	if err != nil || len(shards)%len(c.groups) != 0 {
		return err
	}
	vacant := slices.Repeat(c.groups, len(shards)/len(c.groups))
	var surplus []placedShard
	for _, shard := range shards {
		if i := slices.Index(vacant, shard.Group); i >= 0 {
			vacant = slices.Delete(vacant, i, i+1)
		} else {
			surplus = append(surplus, shard)
		}
	}
	for i, shard := range surplus {
		if err := launch.Run(ctx, c.binary, tables[0].args("keyspace", "move", shard.Name, fmt.Sprint(vacant[i]), "--wait")...); err != nil {
			return err
		}
	}
	return c.requireSpread(ctx, tables)
}

// requireSpread fails unless every node holds as many shards.
func (c tableCluster) requireSpread(ctx context.Context, tables []tableAdmin) error {
	shards, err := placementOf(ctx, tables)
	if err != nil {
		return err
	}
	held, nodes := map[int]int{}, len(c.monitors)
	for _, shard := range shards {
		for _, id := range shard.Nodes {
			held[id]++
		}
	}
	if counts := slices.Sorted(maps.Values(held)); len(counts) != nodes || counts[0] != counts[nodes-1] {
		return fmt.Errorf("the table is not evenly spread over %d nodes, which have these numbers of shards: %v", nodes, held)
	}
	return nil
}

type tableHistory struct{ table *client.Table }

func (h tableHistory) compact(ctx context.Context) error { return h.table.Compact(ctx, 0) }
