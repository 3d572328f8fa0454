package etcdmigrate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"os"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/async"
)

const retryDelay = time.Second

// Source is a running etcd.
type Source struct {
	Address        string      // HOST:PORT
	TLS            *tls.Config // nil for plain text
	User, Password string      // empty without authentication

	// OnRetry, if set, makes calls reconnect while etcd is unavailable, and is told each cause.
	OnRetry func(error)
}

// session is work done over one connection; its context carries the login token.
type session func(context.Context, *grpc.ClientConn) error

// run runs a session, again after errors that a new connection or login can cure.
func (s *Source) run(ctx context.Context, work session) error {
	for {
		err := s.connect(ctx, work)
		loggedOut := s.User != "" && mentions(err, rpctypes.ErrInvalidAuthToken, rpctypes.ErrAuthOldRevision, rpctypes.ErrUserEmpty)
		if ctx.Err() != nil || s.OnRetry == nil || !loggedOut && status.Code(err) != codes.Unavailable {
			return s.explain(err)
		}
		s.OnRetry(err)
		async.Sleep(ctx, retryDelay)
	}
}

func (s *Source) connect(ctx context.Context, work session) (err error) {
	security := insecure.NewCredentials()
	if s.TLS != nil {
		security = credentials.NewTLS(s.TLS)
	}
	conn, err := grpc.NewClient(s.Address, grpc.WithTransportCredentials(security), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, conn.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.User != "" {
		login, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: s.User, Password: s.Password})
		if err == nil {
			ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, login.Token)
		} else if !mentions(err, rpctypes.ErrAuthNotEnabled) {
			return err
		}
	}
	return work(ctx, conn)
}

// mentions compares by text, because a watch reports errors only as text.
func mentions(err error, causes ...error) bool {
	for _, cause := range causes {
		if err != nil && strings.Contains(err.Error(), strings.TrimPrefix(cause.Error(), "etcdserver")) {
			return true
		}
	}
	return false
}

// explain gives etcd's errors a next step, and leaves all others alone.
func (s *Source) explain(err error) error {
	switch reply, fromEtcd := status.FromError(err); {
	case err == nil || !fromEtcd:
		return err
	case mentions(err, rpctypes.ErrAuthFailed):
		return advice.Refuse("check --etcd-user and the password", "authentication failed: etcd at %s rejected the user %q or its password", s.Address, s.User)
	case mentions(err, rpctypes.ErrUserEmpty, rpctypes.ErrPermissionDenied):
		return advice.Refuse("name a user with the root role with --etcd-user", "etcd at %s denied access: %s", s.Address, reply.Message())
	case reply.Code() == codes.Unavailable:
		return advice.Refuse("check the address and the TLS flags, or use --snapshot", "cannot reach etcd at %s: %s", s.Address, reply.Message())
	default:
		return advice.Refuse("", "etcd at %s: %w", s.Address, err)
	}
}

// Download saves a snapshot of the etcd in a file. OpenSnapshot verifies its checksum.
func (s *Source) Download(ctx context.Context, path string) error {
	return s.run(ctx, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
		if err != nil {
			return err
		}
		f, err := asowner.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
		if err != nil {
			return err
		}
		return cmp.Or(receiveSnapshot(f, stream), f.Close())
	})
}

func receiveSnapshot(to io.Writer, stream pb.Maintenance_SnapshotClient) error {
	for size := 0; ; {
		part, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && size%blockSize != sha256.Size:
			return advice.Refuse("try again", "etcd's snapshot ended without a checksum")
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		if _, err := to.Write(part.Blob); err != nil {
			return err
		}
		size += len(part.Blob)
	}
}
