package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
)

// rebuilding is a new node that copies a replica.
type rebuilding struct {
	*copyRun
	dir     string
	monitor monitor
	server  *launch.Process
	kill    bool // it is still to be killed half way
	killed  cost

	forecasts []forecast
}

// forecast is what one `tagma status` has shown.
type forecast struct {
	at          time.Time
	secondsLeft int64
}

func (v *volumeRun) rebuild(ctx context.Context, c *copyRun) error {
	return (&rebuilding{copyRun: c}).run(ctx)
}

func (v *volumeRun) killedRebuild(ctx context.Context, c *copyRun) error {
	return (&rebuilding{copyRun: c, kill: v.bounded}).run(ctx) // earlier builds do not tell when it is half way
}

// run replaces the last node by an empty one. A single node gets a second replica instead.
func (r *rebuilding) run(ctx context.Context) error {
	v, last := r.of, len(r.of.servers)-1
	if last == 0 {
		return r.growAndShrink(ctx)
	}
	v.servers[last].Kill()
	r.dir, r.monitor = launch.NodeDir(v.dir, last), v.monitors[last]
	v.servers, v.monitors = v.servers[:last], v.monitors[:last]
	if err := cmp.Or(os.RemoveAll(r.dir), v.command(ctx, "node", "replace", fmt.Sprint(last), "--out", r.dir), r.start()); err != nil {
		return err
	}
	err := r.measure(ctx, r.follow)
	v.servers, v.monitors = append(v.servers, r.server), append(v.monitors, r.monitor)
	return err
}

func (r *rebuilding) growAndShrink(ctx context.Context) error {
	v := r.of
	addresses, err := v.lab.addresses(2)
	if err != nil {
		return err
	}
	r.dir, r.monitor = launch.NodeDir(v.dir, 1), monitor{address: addresses[1]}
	if err := cmp.Or(v.command(ctx, "node", "add", "--address", addresses[0], "--out", r.dir), r.start()); err != nil {
		return err
	}
	if err := await(ctx, func(ctx context.Context) error { return v.command(ctx, "group", "resize", "2") }); err != nil {
		return err
	}
	if err := r.measure(ctx, r.follow); err != nil {
		return err
	}
	s, err := v.query(ctx, "status")
	if err == nil {
		err = v.command(ctx, "group", "resize", "1", "--remove", fmt.Sprint(s.Nodes[len(s.Nodes)-1].ID), "--wait")
	}
	if err != nil {
		return err
	}
	r.server.Kill()
	return os.RemoveAll(r.dir)
}

func (r *rebuilding) start() (err error) {
	r.server, err = r.of.startNode(r.dir, r.monitor)
	return err
}

// follow returns when the cluster is healthy with the new node.
func (r *rebuilding) follow(ctx context.Context) error {
	began := time.Now()
	if err := poll(ctx, time.Second, func() (bool, error) { return r.look(ctx) }); err != nil {
		return err
	}
	used, err := costOf(r.server.Pid())
	r.others = append(r.others, cost{cpuSeconds: used.cpuSeconds + r.killed.cpuSeconds, writtenMiB: used.writtenMiB + r.killed.writtenMiB})
	r.note("memory of the new node, MiB", used.residentMiB)
	if r.kill {
		r.of.violate(r.phase.name, "the node was not seen half way, and so not killed")
	}
	r.judgeForecast(began.Add(time.Since(began) / 2))
	return err
}

func (r *rebuilding) look(ctx context.Context) (done bool, _ error) {
	if r.server.Exited() {
		return false, fmt.Errorf("the new node has ended with %v", r.server.Cmd.ProcessState)
	}
	s, err := r.of.query(ctx, "status", "--timeout", "2s")
	if err != nil {
		log.Print(err)
		return false, nil
	}
	for _, c := range s.Copies {
		r.forecasts = append(r.forecasts, forecast{time.Now(), c.SecondsLeft})
		if r.kill && c.Total > 0 && 2*c.Copied >= c.Total {
			log.Printf("%s: killing the new node at %d of %d MiB", r.of.name, c.Copied/mib, c.Total/mib)
			r.kill = false
			r.killed, err = costOf(r.server.Pid())
			r.server.Kill()
			return false, errors.Join(err, r.start())
		}
	}
	return s.Healthy && s.Settled && r.monitor.ready(ctx) == nil, nil
}

// judgeForecast compares the time left that was shown nearest to the middle with the time that was left.
func (r *rebuilding) judgeForecast(middle time.Time) {
	if len(r.forecasts) == 0 {
		r.of.violate(r.phase.name, "status showed no progress")
		return
	}
	f := slices.MinFunc(r.forecasts, func(a, b forecast) int { return cmp.Compare(a.at.Sub(middle).Abs(), b.at.Sub(middle).Abs()) })
	ratio := float64(f.secondsLeft) / time.Since(f.at).Seconds()
	r.note("time left that status showed at the middle, over the true one", ratio)
	if ratio < 0.5 || ratio > 2 {
		r.of.violate(r.phase.name, "the time left was wrong by more than a factor of two")
	}
}
