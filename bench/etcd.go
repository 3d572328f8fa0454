package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// startEtcd runs an etcd cluster and connects to it.
func (l *lab) startEtcd(ctx context.Context, members int) (*system, error) {
	s := &system{name: "etcd", dir: l.newDir()}
	endpoints, err := l.launchEtcd(s, members)
	if err != nil {
		return nil, err
	}
	return s, l.connectLeader(ctx, s, endpoints)
}

func (l *lab) launchEtcd(s *system, members int, flags ...string) (endpoints []string, err error) {
	if endpoints, err = l.addresses(members); err != nil {
		return nil, err
	}
	peers, err := l.addresses(members)
	if err != nil {
		return nil, err
	}
	var cluster []string
	for i, peer := range peers {
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, peer))
	}
	for i := range members {
		name, endpoint, peer := fmt.Sprint("m", i), "http://"+endpoints[i], "http://"+peers[i]
		if err := l.start(s, append([]string{l.etcdBinary, "--name", name, "--data-dir", filepath.Join(s.dir, name),
			"--listen-client-urls", endpoint, "--advertise-client-urls", endpoint, "--listen-peer-urls", peer,
			"--initial-advertise-peer-urls", peer, "--initial-cluster", strings.Join(cluster, ",")}, flags...)...); err != nil {
			return nil, err
		}
	}
	return endpoints, nil
}

// connectLeader connects to etcd's leader, which is fastest.
func (l *lab) connectLeader(ctx context.Context, s *system, endpoints []string) error {
	probe, err := l.dialEtcd(endpoints[0])
	if err != nil {
		return err
	}
	return await(ctx, func(ctx context.Context) error {
		for _, endpoint := range endpoints {
			if status, err := probe.Status(ctx, endpoint); err == nil && status.Leader == status.Header.MemberId {
				return l.connectEtcd(s, endpoint)
			}
		}
		return errors.New("etcd has no leader")
	})
}

func (l *lab) dialEtcd(endpoint string) (*clientv3.Client, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	if err == nil {
		l.clients = append(l.clients, func() { _ = c.Close() })
	}
	return c, err
}

// etcdStore spreads callers over its connections to etcd or to a gateway.
type etcdStore [16]*clientv3.Client

func (l *lab) connectEtcd(s *system, endpoint string) (err error) {
	e := &etcdStore{}
	for i := range e {
		if e[i], err = l.dialEtcd(endpoint); err != nil {
			return err
		}
	}
	s.store, s.bulk, s.history, s.accounts = e, e, e, e
	s.endpoint = endpoint
	return nil
}

func (e *etcdStore) put(ctx context.Context, caller int, p pair) error {
	_, err := e[caller%len(e)].Put(ctx, string(p.key), string(p.value))
	return err
}

func (e *etcdStore) get(ctx context.Context, caller int, key []byte) ([]byte, error) {
	reply, err := e[caller%len(e)].Get(ctx, string(key))
	if err != nil || len(reply.Kvs) == 0 {
		return nil, err
	}
	return reply.Kvs[0].Value, nil
}

func (e *etcdStore) putAll(ctx context.Context, pairs []pair) error {
	var ops []clientv3.Op
	for _, p := range pairs {
		ops = append(ops, clientv3.OpPut(string(p.key), string(p.value)))
	}
	_, err := e[0].Txn(ctx).Then(ops...).Commit()
	return err
}

func (e *etcdStore) count(ctx context.Context) (int, error) {
	reply, err := e[0].Get(ctx, keyPrefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return int(reply.Count), nil
}

func (e *etcdStore) compact(ctx context.Context) error {
	reply, err := e[0].Get(ctx, keyPrefix)
	if err == nil {
		_, err = e[0].Compact(ctx, reply.Header.Revision)
	}
	return err
}

func (e *etcdStore) deletePrefix(ctx context.Context, prefix string) error {
	_, err := e[0].Delete(ctx, prefix, clientv3.WithPrefix())
	return err
}
