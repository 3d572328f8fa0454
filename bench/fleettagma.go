package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/bench/fleet"
	"github.com/tagma-db/tagma/internal/lab/launch"
)

// tagmaFleet is one group of Tagma nodes.
type tagmaFleet struct {
	*system
	lab *lab
}

// startTagmaFleet starts a cluster with a key for the writer and so many more.
func (l *lab) startTagmaFleet(ctx context.Context, o options, v variant, keys int) (*fleetServers, error) {
	var flags []string
	if o.fleet.has("liar") {
		flags = append(flags, "--demo")
	}
	if o.fleet.memory != "" {
		v.startFlags = []string{"--memory", o.fleet.memory}
	}
	v.moreClients = keys
	s := l.newTagma(v)
	cluster := tagmaFleet{s, l}
	servers := &fleetServers{s, cluster, l, make([]cost, groupSize)}
	return servers, l.launchTagma(ctx, s, v, groupSize, flags...)
}

func (t tagmaFleet) access(key int) fleet.Access {
	dir := filepath.Join(t.dir, "client")
	if key > 0 {
		dir += fmt.Sprint("-", key)
	}
	return fleet.Access{ClientDir: dir, Servers: slices.Clone(t.addresses)}
}

func (t tagmaFleet) primary(ctx context.Context) (int, error) {
	page, err := t.monitors[0].get(ctx, "/debug/state")
	if err != nil {
		return 0, err
	}
	var state struct{ Primary int }
	err = json.Unmarshal(page, &state)
	return state.Primary, err
}

func (t tagmaFleet) ready(ctx context.Context, id int) error { return t.monitors[id].ready(ctx) }

func (t tagmaFleet) replace(ctx context.Context, id int) ([]string, error) {
	args := slices.Clone(t.servers[id].Cmd.Args)
	args[2] = launch.NodeDir(t.dir, id) + "-new"
	_, err := t.operate(ctx, "node", "replace", fmt.Sprint(id), "--out", args[2])
	return args, err
}

// operate runs tagma with the operator's directory, and returns all that it prints.
func (t tagmaFleet) operate(ctx context.Context, args ...string) (string, error) {
	var output strings.Builder
	cmd := exec.CommandContext(ctx, t.servers[0].Cmd.Path, append(args, "--dir", filepath.Join(t.dir, "operator"))...)
	cmd.Stdout, cmd.Stderr = &output, &output
	err := t.lab.loopback.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("%s: %w", cmd, err), errors.New(output.String()))
	}
	return output.String(), err
}
