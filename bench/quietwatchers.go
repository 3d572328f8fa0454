package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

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

// addSubscribers opens Go clients that each have a client key and one watch.
func (q *quietWatchers) addSubscribers(count int) error {
	for i := range count {
		c, err := q.lab.dialTagma(filepath.Join(q.cluster.dir, fmt.Sprint("client-", i+1)))
		if err != nil {
			return err
		}
		key := []byte(q.nextKey())
		// Connecting one client after the other stays within a node's limit on unfinished handshakes.
		if _, _, err := c.Get(q.ctx, key); err != nil {
			return err
		}
		go func() {
			for revision, err := range c.Watch(q.ctx, kv.Key(key), client.WatchOptions{From: firstWrite}) {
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
	users := make([]string, count)
	for i := range users {
		users[i] = fmt.Sprint("user-", i)
	}
	if err := enableAuth(q.ctx, admin, users); err != nil {
		return err
	}
	for _, user := range users {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Username: user, Password: benchPassword, Context: q.ctx, Logger: zap.NewNop()})
		if err != nil {
			return err
		}
		q.lab.clients = append(q.lab.clients, func() { _ = c.Close() })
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
func enableAuth(ctx context.Context, c *clientv3.Client, users []string) error {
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
	for _, user := range users {
		if err := addUser(user, readers); err != nil {
			return err
		}
	}
	if err := addUser(kv.Root, kv.Root); err != nil {
		return err
	}
	_, err := c.AuthEnable(ctx)
	return err
}
