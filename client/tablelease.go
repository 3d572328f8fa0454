package client

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// concernsCopies reports whether the client of a route runs an operation as a leaseCall.
func concernsCopies(op kv.Op) bool {
	switch op := op.(type) {
	case kv.Grant, kv.KeepAlive, kv.Revoke:
		return true
	case kv.TimeToLive:
		return op.Keys
	}
	return false
}

func isKeepAlive(op kv.Op) bool {
	if t, ok := op.(kv.TableLease); ok {
		op = t.Op
	}
	_, ok := op.(kv.KeepAlive)
	return ok
}

// leaseCall is one operation of a route's client on all copies of a lease that may hold keys
// (docs/internals/protocol/splits.md#leases).
type leaseCall struct {
	route *Client
	op    kv.Op

	home   *shardNode // of the route, once it has answered
	origin uint8

	mu     sync.Mutex
	reach  shard.Place
	copies []*shardNode // the other shards that had one, in any order
	keys   [][]byte     // that those have listed
}

func (x *leaseCall) run(ctx context.Context) (kv.Result, error) {
	result, err := follow(x.route, func(s *Client) (kv.Result, error) { return x.askHome(ctx, s) })
	if err != nil || x.reach.Within(x.home.Place) {
		return result, err
	}
	errs := x.askOthers(ctx)
	if _, revokes := x.op.(kv.Revoke); revokes {
		if cmp.Or(errs...) == nil { // the route's copy goes last, so that a repetition finds the others
			errs = append(errs, x.route.eachBelow(func(s *Client) error {
				revision, err := x.askCopy(ctx, s)
				if s.part.node.Covers(x.route.part.point) {
					result.Revision = revision
				}
				return err
			}, x.home)...)
		}
		result.Reply = kv.LeaseReply{TTL: result.Reply.(kv.LeaseReply).TTL}
		return result, partialFailure(errs)
	}
	switch err := cmp.Or(errs...); {
	case err != nil && isKeepAlive(x.op):
		return kv.Result{}, partialFailure(append(errs, nil)) // the route's copy is renewed
	case err != nil:
		return kv.Result{}, err
	case len(x.copies) == 0 && !x.reach.Overlaps(x.home.Place): // only an unused copy is left
		return kv.Result{Code: kv.CodeLeaseNotFound, Revision: result.Revision}, refusedBy(kv.CodeLeaseNotFound)
	}
	reply := result.Reply.(kv.LeaseReply)
	reply.Keys = append(reply.Keys, x.keys...)
	slices.SortFunc(reply.Keys, bytes.Compare)
	result.Reply = reply
	return result, nil
}

// askHome sends the operation to the route's shard.
func (x *leaseCall) askHome(ctx context.Context, s *Client) (kv.Result, error) {
	x.home = s.part.node
	result, err := s.send(ctx, kv.TableLease{Op: x.op, Route: x.route.part.point.Bits})
	reply, _, err := replyOf[kv.TableLeaseReply](result, err)
	if err == nil {
		result.Reply, x.origin, x.reach = reply.Lease, reply.Origin, x.reachOf(reply)
	}
	return result, err
}

func (x *leaseCall) reachOf(reply kv.TableLeaseReply) shard.Place {
	return shard.Place{Root: x.home.Root, Depth: int(reply.Depth), Prefix: reply.Prefix}
}

// askOthers visits each other shard within the reach once. A copy may know of a wider reach.
func (x *leaseCall) askOthers(ctx context.Context) (errs []error) {
	for done := []shard.Place{x.home.Place}; !slices.ContainsFunc(done, x.reach.Within); {
		reach := x.reach
		var asked []shard.Place
		errs = append(errs, x.route.eachBelow(func(s *Client) error {
			n := s.part.node
			if !n.Overlaps(reach) || slices.ContainsFunc(done, n.Within) {
				return nil
			}
			_, err := x.askCopy(ctx, s)
			if !isSplit(err) {
				x.mu.Lock()
				defer x.mu.Unlock()
				asked = append(asked, n.Place)
			}
			return err
		}, x.home.tree.roots[reach.Root])...)
		done = append(append(done, reach), asked...)
	}
	return errs
}

// askCopy sends the operation to a shard, which need not have a copy.
func (x *leaseCall) askCopy(ctx context.Context, s *Client) (revision int64, _ error) {
	reply, revision, err := execute[kv.TableLeaseReply](ctx, s, kv.TableLease{Op: x.op, Copy: true, Origin: x.origin})
	if err != nil {
		return revision, except(err, kv.CodeLeaseNotFound)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.reach, x.copies, x.keys = x.reach.Join(x.reachOf(reply)), append(x.copies, s.part.node), append(x.keys, reply.Lease.Keys...)
	return revision, nil
}

// eachBelow calls do concurrently, for the user of a route's client, on the leaves below some shards.
func (c *Client) eachBelow(do func(*Client) error, nodes ...*shardNode) []error {
	t := c.part.table
	return shardWalk{table: t, leaf: func(s *Client) error { return do(c.shardClient(t, s.part.node, withHeader)) }}.from(nodes...)
}

// eachLeaseCopy calls do, one call at a time, for each keyspace that may hold keys of a lease.
func (c *Client) eachLeaseCopy(ctx context.Context, id int64, do func(*Client) error) error {
	if !c.part.isRoute() {
		return do(c)
	}
	x := leaseCall{route: c, op: kv.TimeToLive{ID: id}}
	if _, err := x.run(c.soon(ctx)); err != nil {
		return err
	}
	var mu sync.Mutex
	return cmp.Or(c.eachBelow(func(s *Client) error {
		mu.Lock()
		defer mu.Unlock()
		return do(s)
	}, append(x.copies, x.home)...)...)
}
