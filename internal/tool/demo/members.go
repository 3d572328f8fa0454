package demo

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// members returns the nodes to start: those of the last run, with the changes since.
func (d *Demo) members() (nodes []Node) {
	for id, n := range d.genesis.Nodes {
		nodes = append(nodes, Node{ID: id, Address: n.Address, Dir: founding.NodeDir(id)})
	}
	recorded, err := ReadFile(d.dir)
	if err != nil {
		d.options.Notice("ignoring %v", err)
	}
	for _, n := range recorded.Nodes {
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
func (d *Demo) updateMembers(nodes []Node) []Node {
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
				nodes = slices.DeleteFunc(nodes, func(old Node) bool { return old.ID == id })
				nodes = append(nodes, Node{ID: id, Address: address, Dir: name})
			} else if known.NodeOf(public) == nil && file == files.KeyFile && !slices.ContainsFunc(nodes, func(n Node) bool { return n.Dir == name }) {
				d.options.Notice("%s is not known as a member; once it is one, run `tagma start %s`", name, shell.Path(filepath.Join(d.dir, name)))
			}
		}
	}
	slices.SortFunc(nodes, func(a, b Node) int { return a.ID - b.ID })
	return slices.DeleteFunc(nodes, func(n Node) bool {
		row := known.Node(n.ID)
		return row != nil && row.State == directory.Removed
	})
}

// keyRetired reports whether the cluster has retired every key in a node's directory.
func (d *Demo) keyRetired(dir string) (retired bool) {
	known := d.newestDirectory()
	for _, file := range []string{files.KeyFile, "next.pem"} {
		if key, err := files.ReadKey(filepath.Join(dir, file)); err == nil && known != nil {
			if retired = known.Key(auth.NewSigner(key).Public()).Retired; !retired {
				break
			}
		}
	}
	return retired
}

// currentMember returns the node that now has a key. The id is -1 if there is none.
func currentMember(known *directory.Copy, key auth.PublicKey) (id int, address string) {
	n := known.NodeOf(key)
	if n == nil || n.Key != key {
		return -1, ""
	}
	return n.ID, n.Address
}

// newestDirectory returns the latest membership that a node, client or operator has saved, or nil.
func (d *Demo) newestDirectory() (newest *directory.Copy) {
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
func (d *Demo) launch(file *File, i int, exits chan<- *child) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	n := &file.Nodes[i]
	c := &child{id: n.ID, dir: filepath.Join(d.dir, n.Dir)}
	args := []string{"start", c.dir, "--monitor", n.Monitor}
	if name := d.liars[n.ID]; name != "" {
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
