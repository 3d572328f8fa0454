package gateway

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// A put with ttl attaches its key to a lease. A lease for each put would double the ordered
// requests, and would remain for the whole TTL after its key is overwritten. Puts therefore share:
//
//  1. The first put of a user, shard and TTL grants a lease that is longer than the TTL by a slack.
//  2. Others use that lease until the slack has passed, so each key gets at least its TTL.
//  3. Nobody renews or revokes it. After a split, each half thus expires its own copy on time.
//  4. If a put is refused because of the lease, it is repeated with another.
//  5. While a lease has no keys, any user may revoke it and grant its ID with another TTL. So the put
//     of a user first confirms the TTL of a lease that it has not granted itself.
//
// With ttl=600, for example, the lease has 630 s, and takes the keys of the next 30 s.

const (
	maxSlackSeconds = 60
	// putsPerLease bounds the keys that expire in one revision, and that a permission check reads.
	putsPerLease = 256
	// maxOpenLeases bounds a leasePool. Further leases are not shared.
	maxOpenLeases = 4096
	// sharedAttempts is how often a put tries a shared lease. After a split the first may be of
	// the parent, and the second of the other half.
	sharedAttempts = 2
)

// slackSeconds is how much longer than its TTL a key may live.
func slackSeconds(ttl int64) int64 { return min(max(ttl/20, 1), maxSlackSeconds, kv.MaxTTL-ttl) }

// leaseScope is what the puts that share a lease have in common. Users do not share, because a
// put needs the permission to write all keys of its lease.
type leaseScope struct {
	who   login
	table string // its ID; empty for the keyspace
	shard int
	ttl   int64
}

// openLease is a lease that takes further keys.
type openLease struct {
	until time.Time
	puts  int                   // guarded by leasePool.mu
	id    func() (int64, error) // grants it at the first call
}

// closed consults both clocks: the monotonic one stops while the host is suspended, and the wall clock can be set back.
func (l *openLease) closed(now time.Time) bool {
	return l.puts >= putsPerLease || !now.Before(l.until) || !now.Round(0).Before(l.until)
}

// leasePool has the open leases of a gateway. The zero value is ready to use.
type leasePool struct {
	mu     sync.Mutex
	leases map[leaseScope]*openLease // at most maxOpenLeases
	swept  time.Time
}

// take returns the lease for one put. If it is a new one, it will be granted by grant.
func (p *leasePool) take(scope leaseScope, grant func() (int64, error)) *openLease {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Sub(p.swept) >= time.Second {
		p.swept = now
		maps.DeleteFunc(p.leases, func(_ leaseScope, l *openLease) bool { return l.closed(now) })
	}
	l, listed := p.leases[scope]
	if !listed || l.closed(now) {
		l = &openLease{until: now.Add(time.Duration(slackSeconds(scope.ttl)) * time.Second), id: grantOnce(grant)}
		if p.leases == nil {
			p.leases = map[leaseScope]*openLease{}
		}
		if listed || len(p.leases) < maxOpenLeases {
			p.leases[scope] = l
		}
	}
	l.puts++
	return l
}

// grantOnce calls grant for the first caller only. The others wait on a channel, because a goroutine
// that waits for a mutex stops the virtual time of testing/synctest, in which the grant has to finish.
func grantOnce(grant func() (int64, error)) func() (int64, error) {
	once, busy := sync.OnceValues(grant), make(chan struct{}, 1)
	return func() (int64, error) {
		busy <- struct{}{}
		defer func() { <-busy }()
		return once()
	}
}

// discard keeps further puts from a lease that has failed.
func (p *leasePool) discard(l *openLease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.puts = putsPerLease
}

// ttl reads that parameter, in seconds. It is 0 if it is missing.
func (x *v1) ttl() (int64, error) {
	q := x.r.URL.Query()
	if !q.Has("ttl") {
		return 0, nil
	}
	ttl, err := strconv.ParseInt(q.Get("ttl"), 10, 64)
	if err != nil || ttl < 1 || ttl > kv.MaxTTL {
		return 0, bad("ttl must be a number of seconds from 1 to %d; omit it for a key that does not expire", int64(kv.MaxTTL))
	}
	return ttl, nil
}

// write puts a key if it has one of the allowed revisions. It expires after ttl seconds, unless that is 0.
func (x *v1) write(ctx context.Context, put kv.Put, allowed revisionSet, ttl int64) (revision int64, err error) {
	if ttl == 0 {
		_, revision, err = x.change(ctx, put.Key, put, allowed)
		return revision, err
	}
	for attempt := 0; ; attempt++ {
		c, scope, err := x.leaseHolder(put.Key, ttl)
		if err != nil {
			return 0, err
		}
		own := false
		grant := func() (int64, error) { // other requests may wait for it, so it outlasts this one
			own = true
			lease, err := c.Grant(context.WithoutCancel(ctx), ttl+slackSeconds(ttl))
			return lease.ID, err
		}
		lease := &openLease{id: grant}
		if attempt < sharedAttempts {
			lease = x.g.leases.take(scope, grant)
		}
		if put.Lease, err = lease.id(); err == nil && !own && scope.who.user != "" {
			err = x.confirmLease(ctx, c, scope, put.Lease)
		}
		if err != nil {
			x.g.leases.discard(lease)
			if !own && errors.Is(err, kv.CodeLeaseNotFound) {
				continue
			}
			return 0, grantFailure(err)
		}
		_, revision, err = x.change(ctx, put.Key, put, allowed)
		if attempt == sharedAttempts || !blamesLease(ctx, c, kv.Permission{Interval: kv.Key(put.Key), Write: true, Read: !allowed.all()}, err) {
			return revision, err
		}
		x.g.leases.discard(lease)
	}
}

// confirmLease fails with kv.CodeLeaseNotFound unless a lease has the TTL of its scope. Concurrent puts share the read.
func (x *v1) confirmLease(ctx context.Context, c *client.Client, scope leaseScope, id int64) error {
	result, err := x.g.check(ctx, c, scope.who, scope.table, kv.TimeToLive{ID: id})
	if reply, _ := result.Reply.(kv.LeaseReply); err == nil && reply.TTL != scope.ttl+slackSeconds(scope.ttl) {
		return kv.CodeLeaseNotFound
	}
	return err
}

// leaseHolder returns the client through which a key's lease is granted, and who may share that.
func (x *v1) leaseHolder(key []byte, ttl int64) (*client.Client, leaseScope, error) {
	t, ok := x.store.(*client.Table)
	if !ok {
		return x.c, leaseScope{who: x.who, ttl: ttl}, nil
	}
	route, err := t.Route(kv.Key(key))
	return route, leaseScope{x.tableLogin(), t.ID(), t.ShardOf(key), ttl}, err
}

// blamesLease reports whether a put did nothing, and could succeed with another lease: its own is
// revoked, belongs to another shard, or has a key that the user or the client key may no longer write.
func blamesLease(ctx context.Context, c *client.Client, needed kv.Permission, err error) bool {
	if client.Unknown(err) {
		return false
	} else if errors.Is(err, kv.CodeDenied) || errors.Is(err, kv.CodeNoRight) {
		_, err = c.Execute(ctx, kv.Access{Do: kv.AccessCheck, Permission: needed})
		return err == nil
	}
	return errors.Is(err, kv.CodeLeaseNotFound)
}

// grantFailure is the error of a put that was never sent. A grant that still takes effect holds no key.
func grantFailure(err error) error {
	if !client.Unknown(err) {
		return err
	}
	cause, _ := advice.Split(err)
	return client.Refuse("send the request again", "the key was not written, because its lease was not confirmed (%s)", cause)
}
