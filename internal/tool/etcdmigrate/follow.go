package etcdmigrate

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/importmark"
	"github.com/tagma-db/tagma/kv"
)

// leasePoll is how often the source's leases are listed. A watch reports neither grants nor expiries.
const leasePoll = time.Second

// Follow copies every change after the restored snapshot. It returns nil when ctx ends.
func (im *Importer) Follow(ctx context.Context, from *Source) error {
	err := from.run(ctx, im.follow)
	im.mark.release(importmark.Lease)
	if ctx.Err() == nil {
		return im.incomplete(err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leasePoll)
	defer cancel()
	_, _ = im.send(ctx, kv.Revoke{ID: importmark.Lease}) // otherwise it expires
	return nil
}

func (im *Importer) follow(ctx context.Context, conn *grpc.ClientConn) (err error) {
	responses, failed := make(chan []*mvccpb.Event), make(chan error, 1)
	start := im.revision + 1
	go func() { failed <- watch(ctx, conn, start, responses) }()
	leases := pb.NewLeaseClient(conn)
	for poll := time.After(0); err == nil; {
		if err := im.mark.keep(ctx, importmark.Lease, importmark.TTLSeconds); err != nil {
			return err
		}
		select {
		case err = <-failed:
		case events := <-responses:
			err = im.copyEvents(ctx, leases, events)
		case <-poll:
			err = im.copyLeases(ctx, leases)
			poll = time.After(leasePoll)
		}
	}
	return err
}

// watch sends the events of all keys from a revision on, in whole revisions, until it fails.
func watch(ctx context.Context, conn *grpc.ClientConn, start int64, to chan<- []*mvccpb.Event) error {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: allKeys.Key, RangeEnd: allKeys.End, StartRevision: start}
	err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	if err != nil && !errors.Is(err, io.EOF) { // after io.EOF, Recv returns the cause
		return err
	}
	for {
		switch r, err := stream.Recv(); {
		case err != nil:
			return err
		case r.CompactRevision > 0:
			return advice.Refuse("pause etcd's compaction during the import", "etcd compacted its history up to revision %d before it was copied", r.CompactRevision)
		case r.Canceled:
			return status.Error(codes.Aborted, "watch canceled: "+r.CancelReason)
		case len(r.Events) > 0:
			select {
			case to <- r.Events:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// copyEvents finishes its calls to the source before it plans anything, so that a lost
// connection leaves the importer ready to resume.
func (im *Importer) copyEvents(ctx context.Context, leases pb.LeaseClient, events []*mvccpb.Event) error {
	for _, e := range events {
		if err := im.learnTTL(ctx, leases, e.Kv.Lease); err != nil {
			return err
		}
	}
	var revision []kv.Event
	for i, e := range events {
		revision = append(revision, eventOf(e.Kv, e.Type == mvccpb.Event_DELETE))
		if i+1 == len(events) || events[i+1].Kv.ModRevision != e.Kv.ModRevision {
			if err := im.add(ctx, revision); err != nil {
				return err
			}
			revision = nil
		}
	}
	return im.flush(ctx, events[len(events)-1].Kv.ModRevision)
}

func (im *Importer) copyLeases(ctx context.Context, leases pb.LeaseClient) error {
	all, err := leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return err
	}
	ttls := map[int64]int64{}
	for _, lease := range all.Leases {
		if err := im.learnTTL(ctx, leases, lease.ID); err != nil {
			return err
		}
		ttls[lease.ID] = im.ttls[lease.ID]
	}
	im.ttls = ttls
	return im.leases.mirror(ctx, ttls, im.planner.keysOf)
}

// learnTTL asks the source for the TTL of a lease that is not in im.ttls.
func (im *Importer) learnTTL(ctx context.Context, leases pb.LeaseClient, id int64) error {
	if id == 0 || im.ttls[id] > 0 {
		return nil
	}
	lease, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id})
	if err == nil {
		im.ttls[id] = cmp.Or(lease.GrantedTTL, expiredTTL)
	}
	return err
}
