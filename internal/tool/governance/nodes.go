package governance

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/hostcmd"
	"github.com/tagma-db/tagma/node"
)

// NewNode gives n a new key, and arranges for its directory to be created. With the
// id -1, the node learns its ID from the cluster.
func (c *Change) NewNode(dir string, id int, n directory.Identity) (directory.Identity, error) {
	if err := (&files.Part{Role: directory.NodeKey, Identity: n}).Check(); err != nil {
		return n, advice.Usage("write --address HOST:PORT", "%v", err)
	}
	if files.HasKey(dir) { // it may be in use, or in a proposal
		return n, advice.Refuse("choose another directory with --out; if an interrupted command has made this one, and `tagma node ls` does not list its node, you can delete it",
			"%s already holds a node or a key", dir)
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return n, err
	}
	n.Key, c.Report.Dirs = auth.NewSigner(key).Public(), append(c.Report.Dirs, dir)
	c.create = append(c.create, func(ctx context.Context) error {
		machine, err := c.clusterMachine(ctx)
		if err != nil {
			return err
		}
		start := c.adviseOnStart(machine, id, dir, n.Address)
		if err := node.Create(dir, c.conn.Genesis(), id, key); err != nil {
			return err
		}
		c.Note("%s", start)
		return errors.Join(c.conn.SaveHistory(dir), machine.Write(dir), requireActiveVersion(ctx, c.conn.Group(0), dir))
	})
	return n, nil
}

// placeOnHost describes a new node that takes the place of the one with an ID, or of none.
func (c *Change) placeOnHost(id int, dir, address string) hostcmd.Node {
	var others []string
	former := ""
	for _, n := range c.Before.Nodes {
		switch {
		case n.State == directory.Removed:
		case n.ID == id:
			former = n.Address
		default:
			others = append(others, n.Address)
		}
	}
	n := hostcmd.Node{Dir: dir, Address: address, Shares: hostcmd.SharesHost(address, others)}
	if n.Shares {
		n.Displaces = strings.EqualFold(former, address)
		return n
	}
	isThere := func(other string) bool { return hostcmd.Host(other) == hostcmd.Host(address) }
	n.Displaces = isThere(former) && !slices.ContainsFunc(others, isThere)
	return n
}

// adviseOnStart says how to start the node that is about to be created in dir.
func (c *Change) adviseOnStart(machine machineid.ID, id int, dir, address string) string {
	text, n := "to start the node at "+address, c.placeOnHost(id, dir, address)
	if c.Proposes() {
		text += " once the proposal has been submitted"
	}
	if founding.CheckUnused(dir) != nil && !hostcmd.IsLocal(address) { // the commands would send and delete them too
		return text + ", first move the other files out of " + shell.Path(dir) + ", and then " + StartAdvice(machine, n)
	}
	if how, commands := StartCommands(machine, c.options.OwnProgram, []hostcmd.Node{n}); commands != nil {
		return text + ", " + how + ":\n" + hostcmd.Script(commands...)
	}
	return text + ", " + StartAdvice(machine, n)
}

// clusterMachine asks the nodes which state machine they run. It returns the zero
// ID if they do not say.
func (c *Change) clusterMachine(ctx context.Context) (machineid.ID, error) {
	identity, err := c.conn.Identity()
	if err != nil {
		return machineid.ID{}, err
	}
	asking, cancel := sshagent.WithTimeout(ctx, min(c.options.Timeout, client.DefaultTimeout))
	defer cancel()
	root := c.conn.Roster(0)
	return machineid.Group{Config: root.Config, Members: root.Members, Identity: identity}.Ask(asking), nil
}

// requireActiveVersion keeps builds that differ from the cluster's off a new member's
// directory. If too few members answer, the node records the version when it joins.
func requireActiveVersion(ctx context.Context, c *client.Client, dir string) error {
	ctx, cancel := sshagent.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	versions := c.ControlPlane().Versions(ctx)
	fingerprint, agreed := versions.Fingerprint(versions.Active())
	if !agreed {
		return nil
	}
	return files.Require(dir, protocol.Upgrade{Version: versions.Active(), Fingerprint: fingerprint})
}

// Successor completes a new node's identity from the node that it replaces.
func Successor(s *directory.Snapshot, id int, n directory.Identity) (directory.Identity, error) {
	old := s.Node(id)
	if old == nil {
		return n, advice.Usage("give the number that `tagma status` shows", "there are nodes 0 to %d, no node %d", len(s.Nodes)-1, id)
	}
	n.Address, n.Zone, n.Organisation = cmp.Or(n.Address, old.Address), cmp.Or(n.Zone, old.Zone), cmp.Or(n.Organisation, old.Organisation)
	return n, nil
}

// Pardon returns the command that pardons a node, which gets the key of with.
func Pardon(s *directory.Snapshot, id int, with directory.Identity, cause string) (directory.Command, error) {
	x, same := &directory.Pardon{ID: id, Key: with.Key, Cause: cause}, s.Node(id).Identity
	same.Key = with.Key
	switch {
	case cause == "" || codec.Decode(codec.Encode(x), new(directory.Pardon)) != nil:
		return nil, advice.Usage("give a short line of ASCII text, such as \"bad memory\"", "--pardon needs the cause of the lie")
	case with != same:
		return nil, advice.Usage("leave --pardon out to replace the node by another", "a pardoned node keeps its address, zone and organisation")
	case !s.Convicted(id):
		return nil, advice.Refuse("leave --pardon out to replace it", "node %d is not convicted", id)
	}
	return x, nil
}

// ReplacementDir is the default directory of a new node. It is named after group 0's next
// epoch. That epoch does not advance when a node outside group 0 is replaced, so names that
// are taken are skipped.
func (c *Change) ReplacementDir(id int) string {
	for epoch := c.conn.Group(0).ControlPlane().Members().Epoch + 1; ; epoch++ {
		if name := fmt.Sprintf("%s-%d", founding.NodeDir(id), epoch); !files.Exists(c.options.Keys.Dir, name) {
			return filepath.Join(c.options.Keys.Dir, name)
		}
	}
}

// Replacement holds the JSON fields that only node replace prints.
type Replacement struct {
	Epoch   uint64 `json:"epoch"` // of group 0
	Node    int    `json:"node"`
	Dir     string `json:"dir"`
	Address string `json:"address"`
}

// awaitReplacement waits until group 0 has shut out the old key, if it had a seat there.
func (c *Change) awaitReplacement(ctx context.Context, x *directory.ReplaceNode) error {
	if slices.Contains(c.Before.Groups[0].Seats.Nodes, x.ID) {
		if err := awaitMember(ctx, c.conn, 0, x.With.Node); err != nil {
			return notSubmitted(c.Report.Dirs, err)
		}
	}
	c.Report.Replacement = &Replacement{c.conn.Group(0).ControlPlane().Members().Epoch, x.ID, cmp.Or(c.Report.Dirs...), x.With.Address}
	if c.Before.Node(x.ID).Key != x.With.Key {
		c.announce(fmt.Sprintf("epoch %d: node %d at %s is replaced", c.Report.Epoch, x.ID, x.With.Address))
	}
	return nil
}

// StartCommands returns the commands that start new nodes, and the words that introduce them.
// If there are none, StartAdvice describes the step for each node. ownProgram is as in Options.
func StartCommands(id machineid.ID, ownProgram bool, nodes []hostcmd.Node) (how string, commands []string) {
	local, standard := hostcmd.IsLocal(nodes[0].Address), id.Accepts(machineid.ID{Kind: machineid.KeyValue})
	switch {
	case local && (ownProgram || standard):
		return "run", hostcmd.Start(nodes)
	case local:
		return "", nil
	case ownProgram || !standard:
		return "install the package on each new host, make its unit run the cluster's own program as docs/operating/deploy.md#run-your-own-service shows, and run this", hostcmd.Start(nodes)
	}
	return "install the package on each new host and run this (without the package, move the directory there and give it to `tagma start`)", hostcmd.Start(nodes)
}

// StartAdvice says how to start a node. One
// with a loopback address runs on this host. Any other may belong under the package's service.
func StartAdvice(id machineid.ID, n hostcmd.Node) string {
	n.Displaces = false // the advice only adds a directory
	local, standard := hostcmd.IsLocal(n.Address), id.Accepts(machineid.ID{Kind: machineid.KeyValue})
	here, there := shell.Path(n.Dir), shell.Path(filepath.Base(n.Dir))
	switch {
	case local && standard:
		return "run `tagma start " + here + "`"
	case local:
		return "start " + here + " with its own program, which runs " + id.Describe()
	case standard:
		return "copy " + here + " to its host and run `" + n.Install() + " && sudo systemctl enable --now " + n.Unit() + "`, " + //quoted: Install quotes the directory, and Unit has only a number
			"or without the package `tagma start " + there + "`"
	}
	return "copy " + here + " to its host and start it with its own program, which runs " + id.Describe()
}
