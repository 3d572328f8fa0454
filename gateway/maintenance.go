package gateway

import (
	"context"
	"errors"
	"hash/crc32"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/kv"
)

// format is the version of what an etcd stores and its members tell one another.
var format = version.Cluster(version.Version) + ".0"

type maintenanceServer struct {
	pb.UnimplementedMaintenanceServer
	g *Gateway
}

// Status answers once the cluster does.
func (s *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	header, err := s.g.allowed(ctx, "")
	if err != nil {
		return nil, err
	}
	alarms, err := s.g.alarms(ctx)
	if err != nil {
		return nil, asStatus(ctx, err)
	}
	var texts []string
	for _, a := range alarms {
		texts = append(texts, a.String())
	}
	return s.g.withSizes(ctx, &pb.StatusResponse{Header: header, Version: version.Version, StorageVersion: format, Errors: texts, DowngradeInfo: &pb.DowngradeInfo{},
		Leader: s.g.leader.leader(), RaftTerm: s.g.header.RaftTerm, RaftIndex: uint64(header.Revision), RaftAppliedIndex: uint64(header.Revision)}), nil
}

// Defragment returns the disk space of compacted history on all replicas, which keep serving.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	header, err := s.g.allowed(ctx, kv.Root)
	if err != nil {
		return nil, err
	}
	return answer(&pb.DefragmentResponse{Header: header}, s.g.reclaim(ctx, (*client.Client).Defragment))
}

// alarms are those that etcd knows: NOSPACE, while disks or the quota leave no room for a put.
func (g *Gateway) alarms(ctx context.Context) ([]*pb.AlarmMember, error) {
	if full, err := g.vitals.outOfSpace(ctx); err != nil || !full {
		return nil, err
	}
	g.noSpace.note(errSpaceAlarm)
	return []*pb.AlarmMember{{MemberID: g.header.MemberId, Alarm: pb.AlarmType_NOSPACE}}, nil
}

// Alarm lists what is wrong now: an alarm ends by itself.
func (s *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if err := knownEnums(r.Action, r.Alarm); err != nil {
		return nil, err
	}
	role := kv.Root
	if r.Action == pb.AlarmRequest_GET {
		role = ""
	}
	header, err := s.g.allowed(ctx, role)
	if err != nil {
		return nil, err
	} else if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, status.Error(codes.Unimplemented, "tagma: alarms cannot be set by clients")
	}
	if r.Action != pb.AlarmRequest_GET || r.Alarm == pb.AlarmType_CORRUPT {
		return &pb.AlarmResponse{Header: header}, nil
	}
	alarms, err := s.g.alarms(ctx)
	return answer(&pb.AlarmResponse{Header: header, Alarms: alarms}, asStatus(ctx, err))
}

// Hash is that of the present.
func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	sum, header, err := s.hash(ctx, 0)
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: header, Hash: sum}, nil
}

// HashKV is of the pairs as of a revision: two keyspaces with equal ones, whatever they
// were before, have equal hashes.
func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	sum, header, err := s.hash(ctx, r.Revision)
	if err != nil {
		return nil, err
	}
	at := r.Revision
	if at <= 0 {
		at = header.Revision
	}
	return &pb.HashKVResponse{Header: header, Hash: sum, HashRevision: at, CompactRevision: at}, nil
}

func (s *maintenanceServer) hash(ctx context.Context, revision int64) (sum uint32, header *pb.ResponseHeader, err error) {
	if _, err = s.g.allowed(ctx, kv.Root); err != nil {
		return 0, nil, err
	}
	if err = reserve(ctx, 2*kv.MaxPayload); err != nil { // a page, and the encoding of its longest pair
		return 0, nil, err
	}
	table := crc32.MakeTable(crc32.Castagnoli)
	var encoded []byte
	add := func(page kv.RangeReply, at int64) (err error) {
		header = s.g.at(at)
		for i := range page.KVs {
			if encoded, err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(encoded[:0], pairOf(&page.KVs[i])); err != nil {
				return err
			}
			sum = crc32.Update(sum, table, encoded)
		}
		return nil
	}
	c, told := s.g.caller(ctx)
	all := kv.Interval{Key: []byte{0}, End: []byte{0}}
	if err = c.Pages(ctx, kv.Range{Interval: all, Revision: revision}, add); revision <= 0 && errors.Is(err, kv.CodeCompacted) {
		sum = 0
		err = s.g.scratch(ctx).Pages(ctx, []*client.Client{c}, all, add)
	}
	return sum, header, told(err)
}

// scratch provides the temporary files of a call, and reserves those that are in memory.
func (g *Gateway) scratch(ctx context.Context) etcdmigrate.Scratch {
	return etcdmigrate.Scratch{Reserve: func(bytes int) error {
		if holds(ctx, bytes); g.ports.budget.overloaded() {
			return status.Error(codes.ResourceExhausted, "tagma: the gateway has no writable temporary directory, and the keyspace exceeds its memory budget; set TMPDIR")
		}
		return nil
	}}
}

const (
	snapshotBytes     = 48 << 20 // of memory while large values are written to the file
	snapshotPart      = 64 << 10 // bytes of a response
	snapshotCheckSpan = 1 << 20  // bytes sent after each check of the caller's role
)

// Snapshot sends a file of etcdmigrate.Save. It builds the file in TMPDIR, or within the memory
// budget if that directory is not writable.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	ctx := stream.Context()
	writing := memory.NewHold(ctx)
	header, err := s.g.allowed(ctx, kv.Root)
	if err == nil {
		err = writing.Set(int(min(snapshotBytes, s.g.ports.budget.limit/5)))
	}
	if err != nil {
		return err
	}
	c, told := s.g.caller(ctx)
	return told(s.g.scratch(ctx).Export(ctx, c, func(file io.Reader, size int64) error {
		writing.Release() // a download can take minutes, and needs only one part at a time
		for sent := int64(0); sent < size; {
			if sent%snapshotCheckSpan == 0 && !s.g.quorum.lost() {
				if _, err := c.Execute(c.ControlPlane().Soon(ctx), kv.Access{Do: kv.AccessCheck, Role: kv.Root}); refused(err) {
					return err
				}
			}
			part := make([]byte, min(size-sent, snapshotPart))
			if _, err := io.ReadFull(file, part); err != nil {
				return status.Error(codes.Unavailable, err.Error())
			}
			sent += int64(len(part))
			if err := stream.Send(&pb.SnapshotResponse{Header: header, RemainingBytes: uint64(size - sent), Blob: part, Version: version.Version}); err != nil {
				return err
			}
		}
		return nil
	}))
}
