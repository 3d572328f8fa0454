package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/console"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// maxDemoNodes bounds the processes that the console's button starts.
const maxDemoNodes = 32

// readDemoNodes returns the nodes of the last demo that ran in dir, if there was one.
func readDemoNodes(dir string) ([]demoNode, error) {
	var file demoFile
	path := filepath.Join(dir, "demo.json")
	text, err := input.ReadText(path, maxSmallFile)
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return slices.DeleteFunc(file.Nodes, func(n demoNode) bool { return n.ID < 0 || !ofCluster.MatchString(n.Dir) || !hasFile(dir, n.Dir) }), nil
}

// members returns the nodes to start: those of the last run, with the changes since.
func (d *demo) members() (nodes []demoNode) {
	for id, n := range d.genesis.Nodes {
		nodes = append(nodes, demoNode{ID: id, Address: n.Address, Dir: founding.NodeDir(id)})
	}
	recorded, err := readDemoNodes(d.dir)
	if err != nil {
		d.notice("ignoring %v", err)
	}
	for _, n := range recorded {
		if n.ID < len(d.genesis.Nodes) {
			nodes[n.ID] = n
		} else {
			nodes = append(nodes, n)
		}
	}
	return d.updateMembers(nodes)
}

// updateMembers applies additions, replacements and removals. Nodes whose files are
// unreadable stay in the list, so that starting them reports the cause.
func (d *demo) updateMembers(nodes []demoNode) []demoNode {
	known := d.newestDirectory()
	if known == nil {
		return nodes
	}
	names, _ := fs.Glob(os.DirFS(d.dir), "node-*") // the pattern is valid
	for _, name := range slices.Backward(names) {  // node-1 wins over a copy such as node-1.old
		for _, file := range []string{files.KeyFile, "next.pem"} { // the latter during a key rotation
			key, err := files.ReadKey(filepath.Join(d.dir, name, file))
			if err != nil {
				continue
			}
			public := auth.NewSigner(key).Public()
			if id, address := currentMember(known, public); id >= 0 {
				nodes = slices.DeleteFunc(nodes, func(old demoNode) bool { return old.ID == id })
				nodes = append(nodes, demoNode{ID: id, Address: address, Dir: name})
			} else if known.NodeOf(public) == nil && file == files.KeyFile && !slices.ContainsFunc(nodes, func(n demoNode) bool { return n.Dir == name }) {
				d.notice("%s is not known as a member; once it is one, run `tagma start %s`", name, filepath.Join(d.dir, name))
			}
		}
	}
	slices.SortFunc(nodes, func(a, b demoNode) int { return a.ID - b.ID })
	return slices.DeleteFunc(nodes, func(n demoNode) bool {
		row := known.Node(n.ID)
		return row != nil && row.State == directory.Removed
	})
}

// currentMember returns the node that now has a key. The id is -1 if there is none.
func currentMember(known *directory.Copy, key auth.PublicKey) (id int, address string) {
	n, members := known.NodeOf(key), known.Epoch.Members
	if known.Version == 0 && len(known.Nodes) == len(members.Nodes) { // protocol 1 records replacements only in its epochs
		if seat := slices.Index(members.Keys(), key); seat >= 0 && n == nil {
			return seat, members.Nodes[seat].Address
		} else if seat < 0 {
			return -1, ""
		}
	}
	if n == nil || n.Key != key {
		return -1, ""
	}
	return n.ID, n.Address
}

// newestDirectory returns the latest membership that a node, client or operator has saved, or nil.
func (d *demo) newestDirectory() (newest *directory.Copy) {
	names, _ := fs.Glob(os.DirFS(d.dir), "*") // the pattern is valid
	for _, name := range names {
		c, err := files.ReadDirectory(filepath.Join(d.dir, name), d.genesis)
		if err == nil && (newest == nil || cmp.Or(cmp.Compare(c.Version, newest.Version), len(c.Epoch.Chain)-len(newest.Epoch.Chain)) > 0) {
			newest = c
		}
	}
	return newest
}

// launch starts the process of file.Nodes[i].
func (d *demo) launch(file *demoFile, i int, exits chan<- *child) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	n := &file.Nodes[i]
	c := &child{id: n.ID, dir: filepath.Join(d.dir, n.Dir)}
	args := []string{"start", c.dir, "--monitor", n.Monitor}
	if name := d.bad[n.ID]; name != "" {
		args = append(args, "--byzantine", name)
	}
	share := max(2, runtime.NumCPU()/len(file.Nodes)) // with one, background work would delay votes
	if err := c.start(binary, args, share, exits); err != nil {
		return fmt.Errorf("starting node %d: %w", n.ID, err)
	}
	d.nodes = append(slices.DeleteFunc(d.nodes, func(old *child) bool { return old.reported }), c)
	n.PID = c.cmd.Process.Pid
	return nil
}

// demoButtons carries out the console's actions, on the goroutine that watches the nodes.
type demoButtons struct {
	*demo
	file  *demoFile
	exits chan *child
}

// serve starts the console. The caller runs what arrives in calls, until it calls stop.
func (d demoButtons) serve(ctx context.Context) (_ <-chan func(), stop func()) {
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
	return calls, console.Serve(d.console, console.Options{Client: options, Demo: press})
}

func (d demoButtons) act(ctx context.Context, action console.Action, id int) error {
	if action == console.Add {
		return d.add(ctx)
	}
	i := slices.IndexFunc(d.file.Nodes, func(n demoNode) bool { return n.ID == id })
	if i < 0 || !slices.Contains([]int{0, d.file.Nodes[i].PID}, nodePID(filepath.Join(d.dir, d.file.Nodes[i].Dir))) {
		return advice.Refuse("control it from the terminal in which it runs", "the demo did not start node %d", id)
	}
	switch f := founding.GroupSize(d.genesis).F(); action {
	case console.Corrupt:
		if d.bad[id] == "" && len(d.bad) >= f {
			return advice.Refuse("replace a lying node first, or start a demo with more --nodes", "no more nodes may lie: a group of this size tolerates %d", f)
		}
		d.bad[id] = "lie"
	case console.Replace:
		n, err := d.register(ctx, id, "replace", strconv.Itoa(id))
		if err != nil {
			return err
		}
		d.file.Nodes[i] = n
		delete(d.bad, id)
	case console.Restart:
		delete(d.bad, id)
	}
	d.notice("console: %s node %d", action, id)
	if d.stop(id, action == console.Kill); action == console.Kill {
		return nil
	}
	return d.launch(d.file, i, d.exits)
}

// stop ends a node's process, if it runs, and waits for that. Signals fail only if it has exited.
func (d demoButtons) stop(id int, force bool) {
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

func (d demoButtons) add(ctx context.Context) error {
	count := len(d.file.Nodes)
	if count >= maxDemoNodes {
		return advice.Refuse("add more with `tagma node add`", "the demo already runs %d nodes", count)
	}
	like := d.genesis.Nodes[count%len(d.genesis.Nodes)]
	n, err := d.register(ctx, -1, "add", "--zone="+like.Zone, "--organisation="+like.Organisation)
	if err != nil {
		return err
	}
	d.notice("console: add node %d", n.ID)
	d.file.Nodes = append(d.file.Nodes, n)
	return d.launch(d.file, count, d.exits)
}

// register runs `tagma node add` or `tagma node replace` for a free address, with all their checks.
func (d demoButtons) register(ctx context.Context, id int, command ...string) (demoNode, error) {
	var taken []string
	for _, n := range d.file.Nodes {
		taken = append(taken, n.Address)
	}
	addresses, err := d.ports.freeAddresses(2, taken...)
	if err != nil {
		return demoNode{}, err
	}
	var out bytes.Buffer
	root := (&app{out: &out, err: d.err}).root()
	root.SetArgs(slices.Concat([]string{"node"}, command, []string{"--dir", d.dir, "--address", addresses[0], "--wait=false", "-w", "json"}))
	var report struct {
		Nodes []int
		Dirs  []string
	}
	if err := cmp.Or(root.ExecuteContext(ctx), json.NewDecoder(&out).Decode(&report)); err != nil {
		return demoNode{}, err
	}
	if id < 0 {
		id = report.Nodes[0]
	}
	return demoNode{ID: id, Address: addresses[0], Monitor: addresses[1], Dir: filepath.Base(report.Dirs[0])}, nil
}
