package gateway

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const (
	loginsAtOnce     = 16 // more than the client hashes at once, because each also waits for the replicas
	maxWaitingLogins = 4096
)

// authServer passes on what etcd's clients do with users and roles. Passwords go no
// further than here.
type authServer struct {
	pb.UnimplementedAuthServer
	g *Gateway
}

func (s *authServer) do(ctx context.Context, op kv.Access) (kv.AccessReply, *pb.ResponseHeader, error) {
	return execute[kv.AccessReply](ctx, s.g, op)
}

func (s *authServer) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	leave, err := s.g.logins.enter(ctx, hostOf(ctx), r.Name)
	if errors.Is(err, errQueueFull) {
		return nil, s.g.admission.refuse(ctx, loginLimit)
	} else if err != nil {
		return nil, status.FromContextError(err).Err()
	}
	defer leave()
	ctx = s.g.o.Client.ControlPlane().Soon(ctx)
	term, _, err := s.g.users.newTerm(ctx)
	if err != nil {
		return nil, asStatus(ctx, err)
	}
	salt, err := s.g.o.Client.Login(ctx, r.Name, r.Password)
	if errors.Is(err, kv.CodeLoginFailed) {
		s.g.process.guesses.Failed(hostOf(ctx), r.Name)
	}
	if err != nil {
		return nil, asStatus(ctx, err)
	}
	token, err := s.g.users.issue(ctx, login{r.Name, salt}, term)
	return answer(&pb.AuthenticateResponse{Header: s.g.at(0), Token: token}, err)
}

func (s *authServer) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	reply, header, err := s.do(ctx, kv.Access{Do: kv.AccessStatus})
	if _, lost := s.g.users.of(ctx); err == nil && reply.Enabled {
		err = lost
	}
	return answer(&pb.AuthStatusResponse{Header: header, Enabled: reply.Enabled, AuthRevision: uint64(reply.Rules)}, err)
}

func (s *authServer) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.AccessEnable})
	if err == nil {
		s.g.quorum.sawAuth(true)
	}
	return answer(&pb.AuthEnableResponse{Header: header}, err)
}

func (s *authServer) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.AccessDisable})
	if err == nil {
		s.g.users.tokens.endAll()
		s.g.quorum.sawAuth(false)
	}
	return answer(&pb.AuthDisableResponse{Header: header}, err)
}

// give has a user made, or given another password: only for who may do that is the
// password looked at, which takes long.
func (s *authServer) give(ctx context.Context, op kv.Access, password, hashed string) (*pb.ResponseHeader, error) {
	if _, err := s.g.allowed(ctx, kv.Root); err != nil {
		return nil, err
	}
	switch {
	case password == "" && hashed != "": // as in etcd, a password takes precedence over a hash
		return nil, status.Error(codes.InvalidArgument, "tagma: hashedPassword is not supported, because a login key cannot be derived from a bcrypt hash; send password")
	case password == "" && op.User == kv.Root:
		return nil, status.Error(codes.InvalidArgument, "tagma: an empty password would lock out the user root; send a password")
	}
	var err error
	if op.Secret, err = client.NewSecret(ctx, password); err != nil {
		return nil, asStatus(ctx, err)
	}
	_, header, err := s.do(ctx, op)
	return header, err
}

func (s *authServer) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	op := kv.Access{Do: kv.UserAdd, User: r.Name}
	if r.GetOptions().GetNoPassword() {
		_, header, err := s.do(ctx, op)
		return answer(&pb.AuthUserAddResponse{Header: header}, err)
	}
	header, err := s.give(ctx, op, r.Password, r.HashedPassword)
	return answer(&pb.AuthUserAddResponse{Header: header}, err)
}

func (s *authServer) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	header, err := s.give(ctx, kv.Access{Do: kv.UserKey, User: r.Name}, r.Password, r.HashedPassword)
	return answer(&pb.AuthUserChangePasswordResponse{Header: header}, err)
}

func (s *authServer) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.UserDelete, User: r.Name})
	return answer(&pb.AuthUserDeleteResponse{Header: header}, err)
}

func (s *authServer) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	reply, header, err := s.do(ctx, kv.Access{Do: kv.UserGet, User: r.Name})
	return answer(&pb.AuthUserGetResponse{Header: header, Roles: reply.Names}, err)
}

func (s *authServer) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	reply, header, err := s.do(ctx, kv.Access{Do: kv.UserList})
	return answer(&pb.AuthUserListResponse{Header: header, Users: reply.Names}, err)
}

func (s *authServer) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.UserGrant, User: r.User, Role: r.Role})
	return answer(&pb.AuthUserGrantRoleResponse{Header: header}, err)
}

func (s *authServer) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.UserRevoke, User: r.Name, Role: r.Role})
	return answer(&pb.AuthUserRevokeRoleResponse{Header: header}, err)
}

func (s *authServer) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.RoleAdd, Role: r.Name})
	return answer(&pb.AuthRoleAddResponse{Header: header}, err)
}

func (s *authServer) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.RoleDelete, Role: r.Role})
	return answer(&pb.AuthRoleDeleteResponse{Header: header}, err)
}

func (s *authServer) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	reply, header, err := s.do(ctx, kv.Access{Do: kv.RoleList})
	return answer(&pb.AuthRoleListResponse{Header: header, Roles: reply.Names}, err)
}

func (s *authServer) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	reply, header, err := s.do(ctx, kv.Access{Do: kv.RoleGet, Role: r.Role})
	out := &pb.AuthRoleGetResponse{Header: header}
	if r.Role == kv.Root { // whatever it was granted
		reply.Permissions = []kv.Permission{{Interval: kv.Interval{Key: []byte{}, End: []byte{0}}, Read: true, Write: true}}
	}
	for _, p := range reply.Permissions {
		kind := authpb.Permission_READWRITE
		if !p.Write {
			kind = authpb.Permission_READ
		} else if !p.Read {
			kind = authpb.Permission_WRITE
		}
		out.Perm = append(out.Perm, &authpb.Permission{PermType: kind, Key: p.Key, RangeEnd: p.End})
	}
	return answer(out, err)
}

func (s *authServer) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	if r.Perm == nil {
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	}
	kind := r.Perm.PermType
	if err := knownEnums(kind); err != nil {
		return nil, err
	}
	_, header, err := s.do(ctx, kv.Access{Do: kv.RoleGrant, Role: r.Name, Permission: kv.Permission{Interval: interval(r.Perm.Key, r.Perm.RangeEnd),
		Read: kind != authpb.Permission_WRITE, Write: kind != authpb.Permission_READ}})
	return answer(&pb.AuthRoleGrantPermissionResponse{Header: header}, err)
}

func (s *authServer) RoleRevokePermission(ctx context.Context, r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	_, header, err := s.do(ctx, kv.Access{Do: kv.RoleRevoke, Role: r.Role, Permission: kv.Permission{Interval: interval(r.Key, r.RangeEnd)}})
	return answer(&pb.AuthRoleRevokePermissionResponse{Header: header}, err)
}

// answer is a message, or an error without it.
func answer[T any](message *T, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	return message, nil
}
