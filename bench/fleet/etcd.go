package fleet

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/tagma-db/tagma/client"
)

// etcdStore gives each call the default timeout of Tagma's client, because etcd's has none.
type etcdStore struct{ c *clientv3.Client }

// EtcdConfig returns the settings of an etcd client.
func (a Access) EtcdConfig() (config clientv3.Config, err error) {
	config = clientv3.Config{Endpoints: a.Servers, Logger: zap.NewNop()}
	if a.TLSDir != "" {
		config.TLS, err = clientTLS(a.TLSDir)
	}
	return config, err
}

func openEtcd(a Access) (store, error) {
	config, err := a.EtcdConfig()
	if err != nil {
		return nil, err
	}
	c, err := clientv3.New(config)
	return etcdStore{c}, err
}

func (e etcdStore) close() { _ = e.c.Close() } // it only reports that it has cancelled its calls

func (e etcdStore) grant(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultTimeout)
	defer cancel()
	lease, err := e.c.Grant(ctx, int64(TTL/time.Second))
	if err != nil {
		return 0, err
	}
	return int64(lease.ID), nil
}

func (e etcdStore) keep(ctx context.Context, lease int64) error {
	renewals, err := e.c.KeepAlive(ctx, clientv3.LeaseID(lease))
	if err != nil {
		return err
	}
	for range renewals {
	}
	return errors.New("the lease was not renewed in time")
}

func (e etcdStore) do(ctx context.Context, op clientv3.Op) (clientv3.OpResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, client.DefaultTimeout)
	defer cancel()
	return e.c.Do(ctx, op)
}

func (e etcdStore) put(ctx context.Context, key string, value []byte, lease int64) error {
	_, err := e.do(ctx, clientv3.OpPut(key, string(value), clientv3.WithLease(clientv3.LeaseID(lease))))
	return err
}

func (e etcdStore) get(ctx context.Context, key string) ([]byte, error) {
	reply, err := e.do(ctx, clientv3.OpGet(key))
	if err != nil || len(reply.Get().Kvs) == 0 {
		return nil, err
	}
	return reply.Get().Kvs[0].Value, nil
}

func (e etcdStore) list(ctx context.Context, prefix string) (entries []entry, revision int64, err error) {
	reply, err := e.do(ctx, clientv3.OpGet(prefix, clientv3.WithPrefix()))
	if err != nil {
		return nil, 0, err
	}
	for _, p := range reply.Get().Kvs {
		entries = append(entries, entry{string(p.Key), p.Version, p.Lease})
	}
	return entries, reply.Get().Header.Revision, nil
}

func (e etcdStore) watch(ctx context.Context, from int64, seen func(int64)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for reply := range e.c.Watch(ctx, sharedPrefix, clientv3.WithPrefix(), clientv3.WithRev(from)) {
		if err := reply.Err(); err != nil {
			return err
		}
		for _, event := range reply.Events {
			seen(event.Kv.Version)
		}
	}
	return errors.New("the watch has ended")
}
