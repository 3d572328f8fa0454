package demo

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/console"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// maxNodes bounds the processes that the console's button starts.
const maxNodes = 32

// buttons carries out the console's actions, on the goroutine that watches the nodes.
type buttons struct {
	*Demo
	file  *File
	exits chan *child
}

// run supervises a cluster that serves, until ctx ends or no node is left.
func (d buttons) run(ctx context.Context) error {
	var ready atomic.Bool
	if d.options.Spare {
		stop, err := d.narrate(ctx, &ready)
		if err != nil {
			return err
		}
		defer stop()
		if err := d.addSpare(ctx); err != nil {
			return err
		}
	}
	calls, stopConsole := d.serve(ctx)
	defer stopConsole()
	d.options.Ready(d.file)
	ready.Store(true)
	return d.watch(ctx, d.exits, calls)
}

// serve starts the console. The caller runs what arrives in calls, until it calls stop.
func (d buttons) serve(ctx context.Context) (_ <-chan func(), stop func()) {
	calls := make(chan func())
	press := func(request context.Context, action console.Action, id int) error {
		done := make(chan error, 1)
		select {
		case calls <- func() { done <- errors.Join(d.act(ctx, action, id), d.write(d.file)) }:
			return <-done
		case <-request.Done():
			return request.Err()
		}
	}
	options := client.Options{Dir: d.dir, Keyspace: client.DefaultKeyspace, Timeout: client.DefaultTimeout}
	d.file.ConsoleLink, stop = console.Serve(d.options.Console, console.Options{Client: options, Demo: press})
	return calls, stop
}

func (d buttons) act(ctx context.Context, action console.Action, id int) error {
	if action == console.Add {
		n, err := d.add(ctx)
		if err == nil {
			d.options.Notice("console: add node %d", n.ID)
		}
		return err
	}
	i := slices.IndexFunc(d.file.Nodes, func(n Node) bool { return n.ID == id })
	if i < 0 || !slices.Contains([]int{0, d.file.Nodes[i].PID}, NodePID(filepath.Join(d.dir, d.file.Nodes[i].Dir))) {
		return advice.Refuse("control it from the terminal in which it runs", "the demo did not start node %d", id)
	}
	if err := d.checkEffect(action, d.file.Nodes[i]); err != nil {
		return err
	}
	switch f := founding.GroupSize(d.genesis).F(); action {
	case console.Corrupt:
		if d.liars[id] == "" && len(d.liars) >= f {
			return advice.Refuse("replace a lying node first, or start a demo with more --nodes", "no more nodes may lie: a group of this size tolerates %d", f)
		}
		d.liars[id] = "lie"
	case console.Replace:
		n, err := d.register(ctx, id, directory.Identity{})
		if err != nil {
			return err
		}
		d.file.Nodes[i] = n
		delete(d.liars, id)
	case console.Restart:
		delete(d.liars, id)
	}
	d.options.Notice("console: %s node %d", action, id)
	d.stop(id, action == console.Kill)
	if action == console.Kill {
		return nil
	}
	return d.launch(d.file, i, d.exits)
}

// checkEffect refuses an action that would change nothing that the user can see.
func (d buttons) checkEffect(action console.Action, n Node) error {
	dir := filepath.Join(d.dir, n.Dir)
	var row *directory.Node
	if known := d.newestDirectory(); known != nil {
		row = known.Node(n.ID)
	}
	switch {
	case action == console.Replace:
	case action == console.Kill:
		if NodePID(dir) == 0 {
			return advice.Refuse("choose a node that runs", "node %d has already stopped", n.ID)
		}
	case d.expelled(n.ID):
		return advice.Refuse("press Replace to start a node with a new key",
			"node %d cannot start, because it was removed for lying", n.ID)
	case d.keyRetired(dir):
		return advice.Refuse("press Add node for another one", "node %d cannot start, because its key is retired", n.ID)
	case action == console.Corrupt && row != nil && len(row.Groups) == 0:
		return advice.Refuse("corrupt a node that is in a group",
			"node %d is a spare, so it has no results to lie about", n.ID)
	}
	return nil
}

// stop ends a node's process, if it runs, and waits for that. Signals fail only if it has exited.
func (d buttons) stop(id int, force bool) {
	i := slices.IndexFunc(d.nodes, func(c *child) bool { return c.id == id && !c.reported })
	if i < 0 {
		return
	}
	c, grace := d.nodes[i], time.Duration(0)
	if !force {
		_, grace = terminate(c.cmd.Process), stopGrace
	}
	defer time.AfterFunc(grace, func() { _ = c.cmd.Process.Kill() }).Stop()
	for dead := <-d.exits; dead != c; dead = <-d.exits {
		d.report(dead)
	}
	c.reported = true
}

func (d buttons) add(ctx context.Context) (Node, error) {
	count := len(d.file.Nodes)
	if count >= maxNodes {
		return Node{}, advice.Refuse("add more with `tagma node add`", "the demo already runs %d nodes", count)
	}
	like := d.genesis.Nodes[count%len(d.genesis.Nodes)]
	labels := directory.Identity{Organisation: like.Organisation}
	labels.Zone = like.Zone
	n, err := d.register(ctx, -1, labels)
	if err != nil {
		return n, err
	}
	d.file.Nodes = append(d.file.Nodes, n)
	return n, d.launch(d.file, count, d.exits)
}

// register has the cluster accept a new node at a free address.
func (d buttons) register(ctx context.Context, replaces int, identity directory.Identity) (Node, error) {
	var taken []string
	for _, n := range d.file.Nodes {
		taken = append(taken, n.Address)
	}
	addresses, err := d.ports.freeAddresses(2, taken...)
	if err != nil {
		return Node{}, err
	}
	identity.Address = addresses[0]
	id, dir, err := d.options.Register(ctx, replaces, identity)
	return Node{ID: id, Address: addresses[0], Monitor: addresses[1], Dir: filepath.Base(dir)}, err
}
