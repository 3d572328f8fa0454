package compat

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
)

// Cluster runs the node processes of a directory laid out as by tagma init. They
// are killed when the test ends, and their logs are printed if it failed.
type Cluster struct {
	Dir string

	t     testing.TB
	nodes map[int]*exec.Cmd // those that run, by id
}

// NewCluster returns the cluster in dir, with no node running.
func NewCluster(t testing.TB, dir string) *Cluster {
	return &Cluster{Dir: dir, t: t, nodes: map[int]*exec.Cmd{}}
}

// NodeDir returns a node's data directory.
func (c *Cluster) NodeDir(id int) string { return filepath.Join(c.Dir, fmt.Sprint("node-", id)) }

// Start runs a node with the given binary and flags of tagma start. It does not wait.
func (c *Cluster) Start(id int, tagma string, flags ...string) {
	c.t.Helper()
	log, err := os.CreateTemp(c.t.TempDir(), "log")
	check(c.t, err)
	cmd := exec.Command(tagma, append([]string{"start", c.NodeDir(id)}, flags...)...)
	cmd.Stderr = log
	check(c.t, errors.Join(cmd.Start(), log.Close()))
	c.nodes[id] = cmd
	c.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have stopped already
		_ = cmd.Wait()
		if text, err := os.ReadFile(log.Name()); err == nil && c.t.Failed() {
			c.t.Logf("%s:\n%s", cmd, text)
		}
	})
}

// Stop sends SIGTERM to a node and requires a clean exit.
func (c *Cluster) Stop(id int) {
	c.t.Helper()
	check(c.t, c.nodes[id].Process.Signal(syscall.SIGTERM))
	check(c.t, c.nodes[id].Wait())
	delete(c.nodes, id)
}

// StartFixture unpacks a cluster fixture and runs all its nodes with the given binary.
//
// The fixture's ports may be taken, and they are part of the cluster's identity. So
// the nodes start on reserved ports, and the operator moves the members there in one
// more epoch. After that, clients and restarted nodes of any version need no flags.
func StartFixture(t testing.TB, f Fixture, tagma string) *Cluster {
	t.Helper()
	c := NewCluster(t, Unpack(t, f))
	clientDir := filepath.Join(c.Dir, "client")
	genesis, cfg, members := readMembers(t, clientDir)
	next := &placement.Configuration{Epoch: members.Epoch + 1, Previous: members.Digest(), Nodes: slices.Clone(members.Nodes)}
	var flags []string
	for id := range next.Nodes {
		next.Nodes[id].Address = testport.Address(t)
		flags = append(flags, "--address", fmt.Sprintf("%d=%s", id, next.Nodes[id].Address))
	}
	for id := range next.Nodes {
		c.Start(id, tagma, flags...)
	}
	check(t, client.WriteEpochs(clientDir, c.move(genesis, cfg, next)))
	return c
}

// readMembers returns the newest epoch that a client directory knows.
func readMembers(t testing.TB, dir string) (*client.Genesis, *pbft.Config, *placement.Configuration) {
	genesis, err := client.ReadGenesis(filepath.Join(dir, client.GenesisFile))
	check(t, err)
	cfg, err := genesis.Config()
	check(t, err)
	members, err := genesis.First()
	check(t, err)
	chain, err := client.ReadEpochs(dir, genesis)
	check(t, err)
	for _, closing := range chain {
		members, err = placement.Decode(closing.Next)
		check(t, err)
		cfg, err = cfg.Close(closing, members.Keys(), auth.Ed25519{})
		check(t, err)
	}
	return genesis, cfg, members
}

// move requests the next configuration at its own addresses, which a client.Client
// would not dial, and returns the chain of epochs once every node has recorded it.
func (c *Cluster) move(genesis *client.Genesis, cfg *pbft.Config, next *placement.Configuration) (chain []*pbft.Closing) {
	operator, err := client.ReadKey(filepath.Join(c.Dir, "operator", client.KeyFile))
	check(c.t, err)
	key, err := client.ReadKey(filepath.Join(c.Dir, "client", client.KeyFile))
	check(c.t, err)
	identity, err := transport.NewIdentity(key)
	check(c.t, err)
	q := pbft.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(time.Now().UnixMilli()))
	request := pbft.NewRequest(cfg, auth.NewSigner(key), q, [][]byte{placement.Sign(cfg.Cluster, next, auth.NewSigner(operator), nil)})

	var links []*transport.Link
	for _, n := range next.Nodes {
		link := transport.Dial(transport.DialOptions{Address: n.Address, Want: transport.Key(n.Key), Identity: identity, Inbox: transport.NewInbox(0)})
		defer link.Close()
		links = append(links, link)
	}
	Eventually(c.t, func() error {
		for _, link := range links {
			link.Send(request.Frame().Raw())
		}
		for id := range next.Nodes {
			if chain, err = client.ReadEpochs(c.NodeDir(id), genesis); err != nil || uint64(len(chain)) != next.Epoch {
				return errors.Join(fmt.Errorf("node %d has not reached epoch %d", id, next.Epoch), err)
			}
		}
		return nil
	})
	return chain
}

// Eventually polls until condition returns nil, and fails the test after two minutes.
func Eventually(t testing.TB, condition func() error) {
	t.Helper()
	began := time.Now()
	for err := condition(); err != nil; err = condition() {
		if time.Since(began) > 2*time.Minute {
			t.Fatal(err)
		}
		time.Sleep(100*time.Millisecond + time.Since(began)/10) // polling must not starve a slow cluster
	}
}
