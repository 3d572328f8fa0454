package compat

import (
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/internal/transport"
)

// StartFixture unpacks a cluster fixture and runs all its nodes with the given binary.
//
// The fixture's ports may be taken, and they are part of the cluster's identity. So
// the nodes start on reserved ports, and the operator moves the members there in one
// more epoch. After that, clients and restarted nodes of any version need no flags.
func StartFixture(t testing.TB, f Fixture, tagma string) *testcluster.Processes {
	t.Helper()
	c := testcluster.Attach(t, Unpack(t, f))
	clientDir := filepath.Join(c.Dir, "client")
	genesis, cfg, members := readMembers(t, clientDir)
	next := &placement.Configuration{Epoch: members.Epoch + 1, Previous: members.Digest(), Nodes: slices.Clone(members.Nodes)}
	var flags []string
	for id := range next.Nodes {
		next.Nodes[id].Address = testport.Address(t)
		flags = append(flags, "--address", fmt.Sprintf("%d=%s", id, next.Nodes[id].Address))
	}
	c.StartAll(tagma, flags...)
	check(t, files.WriteEpochs(clientDir, move(t, c, genesis, cfg, next)))
	return c
}

// readMembers returns the newest epoch that a client directory knows.
func readMembers(t testing.TB, dir string) (*client.Genesis, *message.Config, *placement.Configuration) {
	genesis, err := client.ReadGenesis(filepath.Join(dir, client.GenesisFile))
	check(t, err)
	cfg, err := genesis.Config()
	check(t, err)
	members, err := genesis.First()
	check(t, err)
	chain, err := files.ReadEpochs(dir, genesis)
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
func move(t testing.TB, c *testcluster.Processes, genesis *client.Genesis, cfg *message.Config, next *placement.Configuration) (chain []*message.Closing) {
	operator, err := client.ReadKey(filepath.Join(c.Dir, "operator", client.KeyFile))
	check(t, err)
	key, err := client.ReadKey(filepath.Join(c.Dir, "client", client.KeyFile))
	check(t, err)
	identity, err := transport.NewIdentity(key)
	check(t, err)
	q := message.Request{Keyspace: pbft.ClusterKeyspace, Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(time.Now().UnixMilli()))
	request := message.NewRequest(cfg, auth.NewSigner(key), q, [][]byte{placement.Sign(cfg.Cluster, next, auth.NewSigner(operator), nil)})

	var links []*transport.Link
	for _, n := range next.Nodes {
		link := transport.Dial(transport.DialOptions{Address: n.Address, Want: transport.Key(n.Key), Identity: identity, Inbox: transport.NewInbox(0)})
		defer link.Close()
		links = append(links, link)
	}
	testcluster.Await(t, func() error {
		for _, link := range links {
			link.Send(request.Frame().Raw())
		}
		for id := range next.Nodes {
			if chain, err = files.ReadEpochs(c.NodeDir(id), genesis); err != nil || uint64(len(chain)) != next.Epoch {
				return errors.Join(fmt.Errorf("node %d has not reached epoch %d", id, next.Epoch), err)
			}
		}
		return nil
	})
	return chain
}
