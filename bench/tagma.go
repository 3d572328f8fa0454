package main

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/launch"
	"github.com/tagma-db/tagma/kv"
)

// startTagmas runs a cluster of the measured binary, and one of each baseline.
func (l *lab) startTagmas(ctx context.Context, o options, nodes int) (systems []*system, err error) {
	for i, binary := range append([]string{o.tagma}, o.baselines...) {
		s := l.newTagma(i, binary)
		if err := l.startTagma(ctx, s, binary, nodes); err != nil {
			return nil, err
		}
		systems = append(systems, s)
	}
	return systems, nil
}

// newTagma names the i-th binary's system; all but the first are baselines.
func (l *lab) newTagma(i int, binary string) *system {
	s := &system{name: "Tagma", dir: l.newDir()}
	if i > 0 {
		s.name += " " + filepath.Base(binary)
	}
	return s
}

func (l *lab) startTagma(ctx context.Context, s *system, binary string, nodes int) error {
	if err := l.launchTagma(ctx, s, binary, nodes); err != nil {
		return err
	}
	return l.connectTagma(ctx, s, s.dir)
}

// launchTagma starts the nodes. Flags are more of tagma init.
func (l *lab) launchTagma(ctx context.Context, s *system, binary string, nodes int, flags ...string) error {
	addresses, err := l.addresses(nodes)
	if err != nil {
		return err
	}
	if err := launch.Init(ctx, binary, s.dir, addresses, flags...); err != nil {
		return err
	}
	for id := range nodes {
		if err := l.start(s, binary, "start", launch.NodeDir(s.dir, id)); err != nil {
			return err
		}
	}
	return nil
}

func (l *lab) connectTagma(ctx context.Context, s *system, clientDir string) error {
	c, err := client.Open(client.Options{Dir: clientDir, Timeout: patience})
	if err != nil {
		return err
	}
	l.clients = append(l.clients, c.Close)
	s.store, s.bulk = tagmaStore{c}, tagmaStore{c}
	_, err = s.store.get(ctx, 0, keyOf(0))
	return err
}

// startGateway puts a gateway in front of a running Tagma cluster.
func (l *lab) startGateway(cluster *system) (*system, error) {
	s := &system{name: cluster.name + " via gateway", dir: cluster.dir, servers: slices.Clone(cluster.servers)}
	address, err := l.addresses(1)
	if err != nil {
		return nil, err
	}
	if err := l.start(s, cluster.servers[0].Cmd.Path, "gateway", "--dir", s.dir, "--listen", address[0]); err != nil {
		return nil, err
	}
	return s, l.connectEtcd(s, address[0])
}

// tagmaStore is one Go client, which all callers share.
type tagmaStore struct{ *client.Client }

func (t tagmaStore) put(ctx context.Context, _ int, p pair) error {
	_, _, err := t.Put(ctx, kv.Put{Key: p.key, Value: p.value})
	return err
}

func (t tagmaStore) get(ctx context.Context, _ int, key []byte) ([]byte, error) {
	found, _, err := t.Get(ctx, key)
	return found.Value, err
}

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
