package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const (
	quietPrefix   = "/quiet/"
	benchPassword = "benchmark"
	// firstWrite is the first revision that has an event. A watch from there misses nothing, however late it opens.
	firstWrite = 2
)

func quietKey(watcher int) string { return fmt.Sprintf("%s%04d", quietPrefix, watcher) }

func userName(watcher int) string { return fmt.Sprint("user-", watcher) }

// quietWatchers each watch a key that the measured load never writes. They last until the lab is cleared.
type quietWatchers struct {
	lab     *lab
	cluster *system
	ctx     context.Context
	fail    context.CancelCauseFunc // ends all watches, because one has failed

	count    int
	expected int64        // events, one for each watcher and call of verify
	received atomic.Int64 // events, at all watchers
}

func (l *lab) newQuietWatchers(ctx context.Context, cluster *system) *quietWatchers {
	q := &quietWatchers{lab: l, cluster: cluster}
	q.ctx, q.fail = context.WithCancelCause(ctx)
	l.clients = append(l.clients, func() { q.fail(nil) })
	return q
}

// verify writes every watcher's key and waits for the events. Before a measurement that shows that
// the watches are open, and after it that none has become cheap by ending.
func (q *quietWatchers) verify() error {
	var pairs []pair
	for i := range q.count {
		pairs = append(pairs, pair{key: []byte(quietKey(i))})
	}
	for txn := range slices.Chunk(pairs, txnSize) {
		if err := q.cluster.bulk.putAll(q.ctx, txn); err != nil {
			return errors.Join(err, context.Cause(q.ctx))
		}
	}
	q.expected += int64(q.count)
	err := await(q.ctx, func(context.Context) error {
		if received := q.received.Load(); received != q.expected {
			return fmt.Errorf("the quiet watchers have received %d of %d events", received, q.expected)
		}
		return nil
	})
	return errors.Join(err, context.Cause(q.ctx))
}

func (q *quietWatchers) nextKey() string {
	q.count++
	return quietKey(q.count - 1)
}

// watchAtGateway adds a watcher with etcd's client.
func (q *quietWatchers) watchAtGateway(c *clientv3.Client) {
	key := q.nextKey()
	go func() {
		var err error
		for response := range c.Watch(q.ctx, key, clientv3.WithRev(firstWrite)) {
			q.received.Add(int64(len(response.Events)))
			err = response.Err()
		}
		q.fail(errors.Join(fmt.Errorf("the watch of %s has ended", key), err))
	}()
}

// addGateways starts gateways that each have one watcher.
func (q *quietWatchers) addGateways(count int) error {
	for range count {
		address, err := q.lab.launchGateway(q.cluster)
		if err != nil {
			return err
		}
		c, err := q.lab.dialEtcd(address)
		if err != nil {
			return err
		}
		q.watchAtGateway(c)
	}
	return nil
}

// setUp prepares count watchers on all cores, because opening a client of a large genesis and hashing
// a password each take tens of milliseconds.
func setUp(count int, prepare func(watcher int) error) error {
	var group errgroup.Group
	group.SetLimit(min(runtime.GOMAXPROCS(0), 4)) // more would meet the limits on handshakes and logins
	for watcher := range count {
		group.Go(func() error { return prepare(watcher) })
	}
	return group.Wait()
}

// addSubscribers opens Go clients that each have a client key and one watch.
func (q *quietWatchers) addSubscribers(count int) error {
	genesis, err := client.ReadGenesis(filepath.Join(q.cluster.dir, "client", client.GenesisFile))
	if err != nil {
		return err
	}
	clients := make([]*client.Client, count)
	if err := setUp(count, func(i int) error {
		key, err := client.ReadKey(filepath.Join(q.cluster.dir, fmt.Sprint("client-", i+1), client.KeyFile))
		if err != nil {
			return err
		}
		if clients[i], err = client.Open(client.Options{Genesis: genesis, Key: key, Timeout: patience}); err != nil {
			return err
		}
		context.AfterFunc(q.ctx, clients[i].Close)
		_, _, err = clients[i].Get(q.ctx, []byte(quietPrefix)) // waits for its connections
		return err
	}); err != nil {
		return err
	}
	for _, c := range clients {
		key := q.nextKey()
		go func() {
			for revision, err := range c.Watch(q.ctx, kv.Key([]byte(key)), client.WatchOptions{From: firstWrite}) {
				if err != nil {
					q.fail(fmt.Errorf("the watch of %s has ended: %w", key, err))
				}
				q.received.Add(int64(len(revision.Events)))
			}
		}()
	}
	return nil
}

// addUsers enables authentication, and starts one gateway at which each user has a connection and
// one watch. The cluster's own client writes as root from then on.
func (q *quietWatchers) addUsers(count int) error {
	address, err := q.lab.launchGateway(q.cluster)
	if err != nil {
		return err
	}
	admin, err := q.lab.dialEtcd(address)
	if err != nil {
		return err
	}
	if err := enableAuth(q.ctx, admin, count); err != nil {
		return err
	}
	clients := make([]*clientv3.Client, count)
	if err := setUp(count, func(i int) (err error) {
		clients[i], err = clientv3.New(clientv3.Config{Endpoints: []string{address}, Username: userName(i), Password: benchPassword, Context: q.ctx, Logger: zap.NewNop()})
		if err == nil {
			context.AfterFunc(q.ctx, func() { _ = clients[i].Close() })
		}
		return err
	}); err != nil {
		return err
	}
	for _, c := range clients {
		q.watchAtGateway(c)
	}
	c, err := q.lab.dialTagma(q.cluster.dir)
	if err != nil {
		return err
	}
	salt, err := c.Login(q.ctx, kv.Root, benchPassword)
	root := c.AsLogin(kv.Root, salt)
	q.cluster.store, q.cluster.bulk = tagmaKeys{root}, tagmaStore{root}
	return err
}

// enableAuth adds root, and users who may read the quiet keys.
func enableAuth(ctx context.Context, c *clientv3.Client, users int) error {
	const readers = "readers"
	addUser := func(name, role string) error {
		_, err := c.UserAdd(ctx, name, benchPassword)
		if err == nil {
			_, err = c.UserGrantRole(ctx, name, role)
		}
		return err
	}
	if _, err := c.RoleAdd(ctx, readers); err != nil {
		return err
	}
	if _, err := c.RoleGrantPermission(ctx, readers, quietPrefix, clientv3.GetPrefixRangeEnd(quietPrefix), clientv3.PermissionType(clientv3.PermRead)); err != nil {
		return err
	}
	if err := setUp(users, func(i int) error { return addUser(userName(i), readers) }); err != nil {
		return err
	}
	if err := addUser(kv.Root, kv.Root); err != nil {
		return err
	}
	_, err := c.AuthEnable(ctx)
	return err
}
