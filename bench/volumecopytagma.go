package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
)

// clusterState has some fields of `tagma status` and `tagma group ls`.
type clusterState struct {
	Settled, Healthy bool
	Nodes            []struct{ ID int }
	Groups           []groupState
	Copies           []struct {
		Copied      int64 `json:"copied_bytes"`
		Total       int64 `json:"total_bytes"`
		SecondsLeft int64 `json:"seconds_left"`
	}
}

type groupState struct {
	Group, Bytes int64
	Nodes        []int
}

func (v *volumeRun) command(ctx context.Context, args ...string) error {
	return launch.Run(ctx, v.build.binary, append(args, "--dir", v.dir)...)
}

// query ignores the exit code of a command that has printed its answer.
func (v *volumeRun) query(ctx context.Context, args ...string) (s clusterState, _ error) {
	out, runErr := exec.CommandContext(ctx, v.build.binary, append(args, "--dir", v.dir, "-w", "json")...).Output()
	if err := json.Unmarshal(out, &s); err != nil {
		return s, fmt.Errorf("tagma %s: %w", args, cmp.Or(runErr, err))
	}
	return s, nil
}

// startNode runs a node that does not count among the system's servers yet.
func (v *volumeRun) startNode(dir string, m monitor) (*launch.Process, error) {
	log.Printf("%s: %s has profiles at http://%s/debug/pprof/", v.name, filepath.Base(dir), m.address)
	return v.lab.startOn(nil, append([]string{v.build.binary, "start", dir, "--monitor", m.address}, v.build.startFlags...))
}

// spread doubles the cluster, and measures until the planner has had nothing to do for -sustain.
func (v *volumeRun) spread(ctx context.Context, c *copyRun) error {
	count := len(v.servers)
	addresses, err := v.lab.addresses(2 * count)
	if err != nil {
		return err
	}
	add := []string{"node", "add"}
	for _, address := range addresses[:count] {
		add = append(add, "--address", address)
	}
	if err := v.command(ctx, add...); err != nil {
		return err
	}
	for i, address := range addresses[count:] {
		m := monitor{address: address}
		server, err := v.startNode(launch.NodeDir(v.dir, count+i), m)
		if err == nil {
			err = await(ctx, func(ctx context.Context) error { _, err := m.views(ctx); return err })
		}
		if err != nil {
			return err
		}
		v.servers, v.monitors = append(v.servers, server), append(v.monitors, m)
	}
	return c.measure(ctx, func(ctx context.Context) error {
		began, busy := time.Now(), time.Now()
		defer func() { c.note("last change, seconds", busy.Sub(began).Seconds()) }()
		return poll(ctx, 2*time.Second, func() (bool, error) {
			s, err := v.query(ctx, "group", "ls")
			if !s.Settled || len(s.Groups) == 1 {
				busy = time.Now()
			}
			return time.Since(busy) >= v.o.sustain, err
		})
	})
}

// move takes the keyspace to the group that has the fewest nodes in common with its own.
func (v *volumeRun) move(ctx context.Context, c *copyRun) error {
	s, err := v.query(ctx, "group", "ls")
	if err != nil {
		return err
	}
	source := slices.MaxFunc(s.Groups, func(a, b groupState) int { return cmp.Compare(a.Bytes, b.Bytes) })
	shared := func(g groupState) int {
		return len(slices.DeleteFunc(slices.Clone(g.Nodes), func(id int) bool { return !slices.Contains(source.Nodes, id) }))
	}
	others := slices.DeleteFunc(s.Groups, func(g groupState) bool { return g.Group == 0 || g.Group == source.Group })
	if len(others) == 0 {
		return errors.New("there is no other group; put spread first")
	}
	target := slices.MinFunc(others, func(a, b groupState) int { return shared(a) - shared(b) })
	c.note("data, MiB", float64(source.Bytes)/mib)
	c.note("nodes at both ends", float64(shared(target)))
	return c.measureCommand(ctx, v.build.binary, "keyspace", "move", "default", fmt.Sprint(target.Group), "--wait", "--dir", v.dir)
}

// split lowers the size of shards below the present one, and measures until their number has doubled.
func (v *volumeRun) split(ctx context.Context, c *copyRun) error {
	table := v.bulk.(tableStore)
	before, err := table.Shards(ctx)
	if err != nil {
		return err
	}
	limit := v.data.Keys * (len(keyOf(0)) + v.data.ValueBytes) / len(before) // the shards also store their history
	if err := v.command(ctx, "config", "set", "shard-bytes", fmt.Sprint(limit/1024*95/100, "KiB")); err != nil {
		return err
	}
	return c.measure(ctx, func(ctx context.Context) error {
		return poll(ctx, time.Second, func() (bool, error) {
			shards, err := table.Shards(ctx)
			return len(shards) >= 2*len(before), err
		})
	})
}

// backUp extends a series, whose first backup is a full one.
func (v *volumeRun) backUp(ctx context.Context, c *copyRun) error {
	return c.measureCommand(ctx, v.build.binary, "backup", v.backupPath(), "--incremental", "--cache-dir", v.backupPath()+"-cache", "--dir", v.dir)
}

// restore creates a new cluster from the last backup, and does not start it.
func (v *volumeRun) restore(ctx context.Context, c *copyRun) error {
	dir := v.lab.newDir()
	return errors.Join(c.measureCommand(ctx, v.build.binary, "restore", v.backupPath(), "--rehearsal", "--dir", dir, "--operator", filepath.Join(v.dir, "operator")), os.RemoveAll(dir))
}
