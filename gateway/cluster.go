package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/kv"
)

// clusterServer tells clients of the members that they may use: gateways, of which each
// asks all replicas.
type clusterServer struct {
	pb.UnimplementedClusterServer
	g *Gateway
}

func (s *clusterServer) MemberList(ctx context.Context, _ *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	var header *pb.ResponseHeader
	stale, err := s.g.askOrLastKnown(ctx, func(ctx context.Context) (err error) {
		header, err = s.g.allowed(ctx, "")
		return err
	})
	if err != nil {
		return nil, err
	}
	return &pb.MemberListResponse{Header: cmp.Or(stale, header), Members: s.g.members}, nil
}

// members are the gateways, alike whichever of them is asked.
func members(o Options) (list []*pb.Member) {
	for _, at := range append([]string{o.Advertise}, o.Others...) {
		list = append(list, &pb.Member{ID: memberID(at), Name: "tagma", ClientURLs: []string{at}, PeerURLs: []string{at}})
	}
	slices.SortFunc(list, func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
	return slices.CompactFunc(list, func(a, b *pb.Member) bool { return a.ID == b.ID })
}

// memberID lasts as long as the gateway is found at an address.
func memberID(at string) uint64 {
	sum := sha256.Sum256([]byte(at))
	return binary.BigEndian.Uint64(sum[:])
}

// refuse says to who may change members how that is done.
func (s *clusterServer) refuse(ctx context.Context) error {
	if _, err := s.g.allowed(ctx, kv.Root); err != nil {
		return err
	}
	return errMembers
}

var errMembers = status.Error(codes.FailedPrecondition, "tagma: membership changes need an operator's signature; see: tagma node --help")

func (s *clusterServer) MemberAdd(ctx context.Context, _ *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return nil, s.refuse(ctx)
}

func (s *clusterServer) MemberRemove(ctx context.Context, _ *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return nil, s.refuse(ctx)
}

func (s *clusterServer) MemberUpdate(ctx context.Context, _ *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return nil, s.refuse(ctx)
}

func (s *clusterServer) MemberPromote(ctx context.Context, _ *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return nil, s.refuse(ctx)
}
