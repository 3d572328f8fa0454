package gateway

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/kv"
)

const (
	shareChecksFrom = 64 // watchers on a stream
	sharedCheckAge  = 100 * time.Millisecond
	checksAfterDeny = 16 // individual checks before a shared one is tried again
)

// authorize checks that the user may watch some keys, and returns the current header.
func (w *watches) authorize(ctx context.Context, who login, told func(error) error, keys kv.Interval) (header *pb.ResponseHeader, err error) {
	answered, _ := w.g.quorum.lastKnown()
	ask := func(keys kv.Interval) (err error) {
		var rules kv.AccessReply
		rules, header, err = executeAs[kv.AccessReply](ctx, w.g, who, told, readCheck(keys))
		if err == nil {
			w.feed.sawRules(rules.Rules, header.Revision)
			w.rules, w.shared.rewound = rules.Rules, header.Revision < answered
		}
		return err
	}
	if len(w.all) < shareChecksFrom {
		err = ask(keys)
	} else if err = w.shared.check(keys, time.Now(), ask); header == nil {
		header = w.g.at(max(answered, w.feed.known()))
	}
	return header, err
}

// reauthorize cancels the watchers whose keys the user may no longer read, and returns an
// error if the login has ended. During an outage it sets w.recheck instead. It checks the
// login that opened the stream, whose token may have expired since.
func (w *watches) reauthorize(ctx context.Context) error {
	w.recheck, w.shared.until = nil, time.Time{}
	for _, id := range slices.Sorted(maps.Keys(w.all)) {
		header, err := w.authorize(ctx, w.who, w.told, w.all[id].interval)
		switch status.Code(err) {
		case codes.OK:
		case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
			w.recheck = time.After(quorumInterval)
			return nil
		case codes.PermissionDenied:
			if err := w.deny(ctx, w.all[id], header, err); err != nil {
				return err
			}
		default:
			return err
		}
	}
	return nil
}

// deny cancels a watcher whose keys the user may not read. etcd's Go client reports the reason only for a
// watcher that is being created, so it is made to resume the stream instead.
func (w *watches) deny(ctx context.Context, one *watcher, header *pb.ResponseHeader, why error) error {
	if len(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0 {
		return status.Error(codes.Unavailable, status.Convert(why).Message())
	}
	w.remove(ctx, one)
	return w.send(&pb.WatchResponse{Header: header, WatchId: one.id, Canceled: true, CancelReason: why.Error()})
}

// sharedCheck lets one quorum read admit many watchers, by checking their common prefix.
// Batching would not do: etcd's Go client awaits each creation before it sends the next.
// Replicas still check the permission when they serve the events.
type sharedCheck struct {
	prefix []byte    // nil before the first check
	until  time.Time // of the permission to read prefix
	skip   int       // individual checks to make first

	rewound bool // the keyspace was deleted, so the revision that the gateway remembers is too high
}

func (c *sharedCheck) check(keys kv.Interval, now time.Time, ask func(kv.Interval) error) error {
	if c.skip > 0 || c.rewound || keys.Empty() || max(len(keys.Key), len(keys.End)) > kv.MaxKey {
		c.skip = max(c.skip-1, 0)
		return ask(keys)
	}
	if c.prefix == nil {
		c.prefix = keys.Key
	}
	for !withinPrefix(keys, c.prefix) {
		c.prefix, c.until = c.prefix[:len(c.prefix)-1], time.Time{}
	}
	if now.Before(c.until) {
		return nil
	}
	scope := kv.Prefix(c.prefix)
	if len(scope.Key) == 0 {
		scope.Key = []byte{0} // a check without a key always passes
	}
	err := ask(scope)
	if status.Code(err) == codes.PermissionDenied {
		*c = sharedCheck{skip: checksAfterDeny}
		return ask(keys)
	} else if err == nil {
		c.until = now.Add(sharedCheckAge)
	}
	return err
}

func withinPrefix(keys kv.Interval, prefix []byte) bool {
	return bytes.HasPrefix(keys.Key, prefix) && (len(keys.End) == 0 || bytes.Equal(keys.End, kv.Prefix(prefix).End) ||
		bytes.HasPrefix(keys.End, prefix) && !bytes.Equal(keys.End, []byte{0}) || len(prefix) == 0)
}

// resumable turns the loss of a stream's login into Unavailable. After that code etcd's clients
// log in again and resume their watchers; after the usual ones they give up.
func (w *watches) resumable(err error) error {
	if len(w.all) > 0 && (errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || errors.Is(err, rpctypes.ErrGRPCUserEmpty)) {
		return status.Error(codes.Unavailable, status.Convert(err).Message())
	}
	return err
}

// expired reports whether login-ttl may have caused the failure of a check. The whole stream must
// then end, because etcd's clients get a new token only for a new stream.
func (w *watches) expired(ctx context.Context, err error) bool {
	generation, _ := w.g.quorum.terms.current()
	return generation != 0 && len(w.all) > 0 && (ctx.Err() != nil || errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken))
}
