package wholesystem

import (
	"cmp"
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const (
	password    = "whole" // of every user
	clerkRole   = "clerk"
	clerkPrefix = "desk/"
)

// users has a keyspace with access rules behind a gateway of its own. Each step adds a user, who writes
// and watches, and then deletes it. Neither its token nor its watch may outlive that.
type users struct {
	*run
	auth    pb.AuthClient
	gateway etcdAPI
	root    string            // its token
	tokens  map[string]string // by user
	rights  model.Rights
}

func (r *run) startUsers(ctx context.Context) (application, error) {
	conn := r.startGateway(r.keyspaceIn(1, "vault"))
	u := &users{run: r, auth: pb.NewAuthClient(conn), gateway: newEtcdAPI(conn), tokens: map[string]string{}}
	desk := kv.Prefix([]byte(clerkPrefix))
	permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: desk.Key, RangeEnd: desk.End}
	err := cmp.Or(errorOf(u.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: clerkRole})),
		errorOf(u.auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: clerkRole, Perm: permission})),
		u.add(ctx, kv.Root, kv.Root), errorOf(u.auth.AuthEnable(ctx, &pb.AuthEnableRequest{})))
	return u, err
}

func errorOf[Reply any](_ Reply, err error) error { return err }

func withToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "token", token)
}

func (u *users) add(ctx context.Context, user, role string) error {
	if _, err := u.auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: password}); err != nil {
		return err
	}
	return errorOf(u.auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
}

func (u *users) logIn(ctx context.Context, user string) (token string, _ error) {
	reply, err := u.auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
	return reply.GetToken(), err
}

func (u *users) step(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if u.root == "" {
		if u.root, err = u.logIn(ctx, kv.Root); err != nil {
			return err
		}
	}
	user, asRoot := u.unique("user"), withToken(ctx, u.root)
	if err := u.add(asRoot, user, clerkRole); err != nil {
		return err
	}
	if u.tokens[user], err = u.logIn(ctx, user); err != nil {
		return err
	}
	asUser := withToken(ctx, u.tokens[user])
	if _, _, err := u.gateway.write(asUser, user, "forbidden"); err == nil {
		return model.Revocation.Violated("a user has written outside its role")
	}
	if err := u.watchUntilDeleted(asUser, asRoot, user); err != nil {
		return err
	}
	return u.try(ctx, user)
}

// watchUntilDeleted has root delete a user whose watch is open, and write once more.
func (u *users) watchUntilDeleted(asUser, asRoot context.Context, user string) error {
	key := clerkPrefix + user
	_, revision, err := u.gateway.write(asUser, "own", key)
	if err != nil {
		return err
	}
	deleted := false
	ended := u.gateway.watch(asUser, key, revision, func(r client.Revision) error {
		if deleted {
			return model.Revocation.Violated("the watch of a deleted user has received revision %d", r.Number)
		}
		if _, err := u.auth.UserDelete(asRoot, &pb.AuthUserDeleteRequest{Name: user}); err != nil {
			return err
		}
		deleted = true
		u.rights.Revoke(user)
		_, _, err := u.gateway.write(asRoot, "secret", key)
		return err
	})
	if u.note("users", ended); !deleted {
		return ended
	}
	return nil
}

// try reads with a user's token.
func (u *users) try(ctx context.Context, user string) error {
	called := model.Now()
	if _, _, err := u.gateway.read(withToken(ctx, u.tokens[user]), clerkPrefix); err != nil {
		return nil
	}
	return u.rights.CheckUse(user, called, "the token of a deleted user reads")
}

func (u *users) verify(ctx context.Context) error {
	for _, user := range u.rights.Revoked() {
		if err := u.try(ctx, user); err != nil {
			return err
		}
	}
	return nil
}
