package gateway

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"os"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/client"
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
	return s.g.withSizes(ctx, &pb.StatusResponse{Header: header, Version: version.Version, StorageVersion: format, Errors: texts,
		Leader: s.g.members[0].ID, RaftTerm: s.g.header.RaftTerm, RaftIndex: uint64(header.Revision), RaftAppliedIndex: uint64(header.Revision)}), nil
}

// Defragment returns the disk space of compacted history on all replicas, which keep serving.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	header, err := s.g.allowed(ctx, kv.Root)
	if err != nil {
		return nil, err
	}
	return answer(&pb.DefragmentResponse{Header: header}, s.g.reclaim(ctx, (*client.Client).Defragment))
}

// alarms are those that etcd knows. While disks or the quota leave no room for a put, there is NOSPACE:
// they are given one whose condition never holds, and refuse it by the rule for all. What
// f+1 of them say counts, so a single one neither raises the alarm nor hides it.
func (g *Gateway) alarms(ctx context.Context) ([]*pb.AlarmMember, error) {
	key := []byte{0}
	_, err := g.o.Client.Execute(g.o.Client.Soon(ctx), kv.Txn{Then: []kv.Op{kv.Put{Key: key}},
		Compares: []kv.Compare{{Interval: kv.Interval{Key: key}, Target: kv.TargetVersion, Relation: kv.Less}}})
	var code kv.Code
	switch {
	case errors.Is(err, client.ErrNoSpace):
		return []*pb.AlarmMember{{MemberID: g.header.MemberId, Alarm: pb.AlarmType_NOSPACE}}, nil
	case errors.As(err, &code): // access rules refuse what there is room for
		return nil, nil
	}
	return nil, err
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
	table := crc32.MakeTable(crc32.Castagnoli)
	var encoded []byte
	err = s.g.pages(ctx, kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, Revision: revision}, func(h *pb.ResponseHeader, page kv.RangeReply) (err error) {
		header = h
		for i := range page.KVs {
			if encoded, err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(encoded[:0], pairOf(&page.KVs[i])); err != nil {
				return err
			}
			sum = crc32.Update(sum, table, encoded)
		}
		return nil
	})
	return sum, header, err
}

// Snapshot sends a file of WriteSnapshot.
func (s *maintenanceServer) Snapshot(_ *pb.SnapshotRequest, stream grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	ctx := stream.Context()
	header, err := s.g.allowed(ctx, kv.Root)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "tagma-snapshot-")
	if err != nil {
		return status.Error(codes.Unavailable, "tagma: cannot create a temporary directory for the snapshot: "+err.Error())
	}
	defer os.RemoveAll(dir)
	c, told := s.g.caller(ctx)
	path := dir + "/db"
	if _, err := WriteSnapshot(ctx, c, path); err != nil {
		return told(err)
	}
	f, err := os.Open(path)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	for left := info.Size(); left > 0; {
		part := make([]byte, min(left, 64<<10))
		if _, err := io.ReadFull(f, part); err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
		left -= int64(len(part))
		if err := stream.Send(&pb.SnapshotResponse{Header: header, RemainingBytes: uint64(left), Blob: part, Version: version.Version}); err != nil {
			return err
		}
	}
	return nil
}
