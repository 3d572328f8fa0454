package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

const (
	groupSize  = 4
	viaGateway = " via gateway"
)

// startTagmas runs a cluster of each variant.
func (l *lab) startTagmas(ctx context.Context, o options, nodes int) (systems []*system, err error) {
	for _, v := range o.variants() {
		s, err := l.startTagma(ctx, v, nodes)
		if err != nil {
			return nil, err
		}
		systems = append(systems, s)
	}
	return systems, nil
}

// variant is one way to run Tagma.
type variant struct {
	name, binary string
	audited      bool
	baseline     bool
	moreClients  int // client keys besides the first, in the directories client-1 and up
	startFlags   []string
}

// startArgs returns the command of a node of the cluster in dir.
func (v variant) startArgs(dir string, id int) []string {
	args := append([]string{v.binary, "start", launch.NodeDir(dir, id)}, v.startFlags...)
	if v.audited {
		args = append(args, "--audit-log", launch.NodeDir(dir, id)+"-audit.log")
	}
	return args
}

// clientDir returns the directory of a cluster's i-th client key.
func clientDir(dir string, i int) string {
	if i == 0 {
		return filepath.Join(dir, "client")
	}
	return filepath.Join(dir, fmt.Sprint("client-", i))
}

func (l *lab) newTagma(v variant) *system {
	return &system{name: v.name, dir: l.newDir()}
}

func (l *lab) startTagma(ctx context.Context, v variant, nodes int) (*system, error) {
	s := l.newTagma(v)
	if err := l.launchTagma(ctx, s, v, nodes); err != nil {
		return nil, err
	}
	return s, l.connectTagma(ctx, s, s.dir)
}

// initTagma creates a cluster unless its directory has one, and notes the nodes' addresses.
func (l *lab) initTagma(ctx context.Context, s *system, v variant, nodes int, flags []string) error {
	g, err := client.ReadGenesis(filepath.Join(s.dir, "client", client.GenesisFile))
	if err == nil {
		s.addresses = nil
		for _, member := range g.Nodes {
			s.addresses, err = append(s.addresses, member.Address), errors.Join(err, l.reserve(member.Address))
		}
		return err
	}
	if s.addresses, err = l.addresses(nodes); err != nil {
		return err
	}
	if err := launch.Init(ctx, v.binary, s.dir, s.addresses, flags...); err != nil || v.moreClients == 0 {
		return err
	}
	return recreateWithClients(s.dir, 1+v.moreClients)
}

// launchTagma starts the nodes. Flags are more of tagma init.
func (l *lab) launchTagma(ctx context.Context, s *system, v variant, nodes int, flags ...string) error {
	if err := l.initTagma(ctx, s, v, nodes, flags); err != nil {
		return err
	}
	for id := range nodes {
		args := v.startArgs(s.dir, id)
		if l.loopback != nil {
			args = append(args, "--listen", l.listenAddress(s.addresses[id]))
		}
		if l.network == nil {
			address, err := l.addresses(1)
			if err != nil {
				return err
			}
			args, s.monitors = append(args, "--monitor", address[0]), append(s.monitors, monitor{address[0], l.loopback})
		}
		if err := l.start(s, args...); err != nil {
			return err
		}
	}
	return nil
}

// recreateWithClients replaces a new cluster with one that has the same settings and more clients
// than `tagma init` creates.
func recreateWithClients(dir string, clients int) error {
	g, err := client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile))
	if err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	g.Clients = make([]string, clients)
	return node.CreateCluster(dir, g)
}

func (l *lab) dialTagma(clientDir string) (*client.Client, error) {
	c, err := client.Open(client.Options{Dir: clientDir, Timeout: patience})
	if err == nil {
		l.clients = append(l.clients, c.Close)
	}
	return c, err
}

func (l *lab) connectTagma(ctx context.Context, s *system, clientDir string) error {
	c, err := l.dialTagma(clientDir)
	if err != nil {
		return err
	}
	s.store, s.bulk, s.history = tagmaKeys{c}, tagmaStore{c}, tagmaStore{c}
	_, err = s.store.get(ctx, 0, keyOf(0))
	return err
}

// startBehindGateway runs one group of nodes and a gateway.
func (l *lab) startBehindGateway(ctx context.Context, v variant) (*system, error) {
	s, err := l.startTagma(ctx, v, groupSize)
	if err != nil {
		return nil, err
	}
	return l.startGateway(s)
}

// startGateway puts a gateway in front of a running Tagma cluster.
func (l *lab) startGateway(cluster *system, flags ...string) (*system, error) {
	s := &system{name: cluster.name + viaGateway, dir: cluster.dir, servers: slices.Clone(cluster.servers), monitors: cluster.monitors}
	address, err := l.launchGateway(s, flags...)
	if err != nil {
		return nil, err
	}
	return s, l.connectEtcd(s, address)
}

// launchGateway adds a gateway to the servers of a running Tagma cluster, and returns its address.
func (l *lab) launchGateway(s *system, flags ...string) (string, error) {
	address, err := l.addresses(1)
	if err != nil {
		return "", err
	}
	return address[0], l.start(s, append([]string{s.servers[0].Cmd.Path, "gateway", "--dir", s.dir, "--listen", address[0]}, flags...)...)
}

// keyspaceOrTable is a *client.Client or a *client.Table.
type keyspaceOrTable interface {
	Get(ctx context.Context, key []byte) (kv.KV, bool, error)
	Put(ctx context.Context, op kv.Put) (kv.PutReply, int64, error)
}

// tagmaKeys is one Go client, which all callers share.
type tagmaKeys struct{ keyspaceOrTable }

func (t tagmaKeys) put(ctx context.Context, _ int, p pair) error {
	_, _, err := t.Put(ctx, kv.Put{Key: p.key, Value: p.value})
	return err
}

func (t tagmaKeys) get(ctx context.Context, _ int, key []byte) ([]byte, error) {
	found, _, err := t.Get(ctx, key)
	return found.Value, err
}

// tagmaStore has the transactions and the history of a keyspace.
type tagmaStore struct{ *client.Client }

func (t tagmaStore) putAll(ctx context.Context, pairs []pair) error {
	var txn kv.Txn
	for _, p := range pairs {
		txn.Then = append(txn.Then, kv.Put{Key: p.key, Value: p.value})
	}
	_, _, err := t.Txn(ctx, txn)
	return err
}

func (t tagmaStore) count(ctx context.Context) (int, error) {
	reply, _, err := t.Range(ctx, kv.Range{Interval: kv.Prefix([]byte(keyPrefix)), CountOnly: true})
	return int(reply.Count), err
}

func (t tagmaStore) compact(ctx context.Context) error {
	_, revision, err := t.Range(ctx, kv.Range{Interval: kv.Interval{Key: []byte(keyPrefix)}})
	if err != nil {
		return err
	}
	return t.Compact(ctx, revision)
}

func (t tagmaStore) deletePrefix(ctx context.Context, prefix string) error {
	_, _, err := t.Delete(ctx, kv.DeleteRange{Interval: kv.Prefix([]byte(prefix))})
	return err
}
