package clients

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestRules is TestDifferences with access rules in force: random users ask for what
// random roles allow or not, while the rules change.
func TestRules(t *testing.T) {
	ops := amount("OPS", int(testenv.Runs(4000)))
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	sides := []*visitor{{conn: dial(t, startEtcd(t))}, {conn: dial(t, startTagma(t))}}
	g := &ruler{generator{Rand: rand.New(rand.NewPCG(seed, 2)), revision: 1, upright: true}}
	refused := 0
	for i := range ops {
		user, r := users[g.IntN(len(users))], proto.Message(nil)
		switch n := g.IntN(10); {
		case i < len(beginning):
			user, r = "", beginning[i]
		case n < 2:
			r = g.rule()
		case n < 4:
			user, r = "root", g.rule()
		default:
			if r = g.request(); user == "" || user == "nobody" {
				r = g.get() // etcd lets anybody have an empty transaction
			}
		}
		want, wantErr := sides[0].call(t, user, r)
		got, gotErr := sides[1].call(t, user, r)
		if message(wantErr) != message(gotErr) {
			t.Fatalf("request %d of %q: %T %s\netcd says  %v\ntagma says %v", i, user, r, prototext.Format(r), wantErr, gotErr)
		}
		if wantErr != nil {
			refused++
			continue
		}
		normal(r, want)
		normal(r, got)
		if !proto.Equal(want, got) {
			t.Fatalf("request %d of %q: %T %s\netcd answers\n%s\ntagma answers\n%s", i, user, r, prototext.Format(r), prototext.Format(want), prototext.Format(got))
		}
		g.learn(r, want)
	}
	t.Logf("%d requests, %d refused, revision %d", ops, refused, g.revision)
}

// users ask; those without a name have no token, and nobody is no user.
var users = []string{"", "nobody", "root", "ann", "ann", "bob", "bob", "eve"}

var beginning = []proto.Message{
	&pb.AuthUserAddRequest{Name: "root", Password: "root"},
	&pb.AuthUserAddRequest{Name: "ann", Password: "ann"},
	&pb.AuthUserAddRequest{Name: "bob", Password: "bob"},
	&pb.AuthRoleAddRequest{Name: "x"},
	&pb.AuthRoleAddRequest{Name: "y"},
	&pb.AuthUserGrantRoleRequest{User: "ann", Role: "x"},
	&pb.AuthUserGrantRoleRequest{User: "bob", Role: "y"},
	&pb.AuthRoleGrantPermissionRequest{Name: "x", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("b")}},
	&pb.AuthRoleGrantPermissionRequest{Name: "y", Perm: &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte("b"), RangeEnd: []byte{0}}},
	&pb.AuthEnableRequest{},
	&pb.AuthUserGrantRoleRequest{User: "root", Role: "root"},
	&pb.AuthEnableRequest{},
}

// visitor is a client that asks one server in the name of several users.
type visitor struct {
	conn   *grpc.ClientConn
	tokens map[string]string
}

func (v *visitor) call(t *testing.T, user string, r proto.Message) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for again := false; ; again = true {
		as := ctx
		if user != "" && v.tokens[user] != "" {
			as = metadata.AppendToOutgoingContext(ctx, "token", v.tokens[user])
		}
		answer, err := v.ask(as, r)
		if user == "" || again || message(err) != "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token" &&
			message(err) != "rpc error: code = InvalidArgument desc = etcdserver: user name is empty" {
			return answer, err
		}
		in, err := pb.NewAuthClient(v.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: user})
		if err != nil {
			return nil, err
		}
		if v.tokens == nil {
			v.tokens = map[string]string{}
		}
		v.tokens[user] = in.Token
	}
}

func (v *visitor) ask(ctx context.Context, r proto.Message) (proto.Message, error) {
	rules := pb.NewAuthClient(v.conn)
	switch r := r.(type) {
	case *pb.AuthEnableRequest:
		return rules.AuthEnable(ctx, r)
	case *pb.AuthDisableRequest:
		return rules.AuthDisable(ctx, r)
	case *pb.AuthStatusRequest:
		return rules.AuthStatus(ctx, r)
	case *pb.AuthUserAddRequest:
		return rules.UserAdd(ctx, r)
	case *pb.AuthUserDeleteRequest:
		return rules.UserDelete(ctx, r)
	case *pb.AuthUserGetRequest:
		return rules.UserGet(ctx, r)
	case *pb.AuthUserListRequest:
		return rules.UserList(ctx, r)
	case *pb.AuthUserChangePasswordRequest:
		return rules.UserChangePassword(ctx, r)
	case *pb.AuthUserGrantRoleRequest:
		return rules.UserGrantRole(ctx, r)
	case *pb.AuthUserRevokeRoleRequest:
		return rules.UserRevokeRole(ctx, r)
	case *pb.AuthRoleAddRequest:
		return rules.RoleAdd(ctx, r)
	case *pb.AuthRoleDeleteRequest:
		return rules.RoleDelete(ctx, r)
	case *pb.AuthRoleGetRequest:
		return rules.RoleGet(ctx, r)
	case *pb.AuthRoleListRequest:
		return rules.RoleList(ctx, r)
	case *pb.AuthRoleGrantPermissionRequest:
		return rules.RoleGrantPermission(ctx, r)
	case *pb.AuthRoleRevokePermissionRequest:
		return rules.RoleRevokePermission(ctx, r)
	}
	return call(ctx, v.conn, r)
}

// ruler draws changes of rules too.
type ruler struct{ generator }

func (g *ruler) user() string { return []string{"root", "ann", "bob", "eve"}[g.IntN(4)] }

func (g *ruler) role() string { return []string{"x", "y", "z", "z", "root"}[g.IntN(5)] }

// permitted is an interval that permissions are of. For each first key there is one: etcd
// keeps two of one key in any order, and the later of them twice.
func (g *ruler) permitted() (key, end []byte) {
	key = g.key()
	return key, map[string][]byte{"a": []byte("b"), "ab": []byte("b"), "b": {0}, "ba": []byte("cb"), "c": []byte("a"), "ca": {0}}[string(key)]
}

func (g *ruler) rule() proto.Message {
	user, role := g.user(), g.role()
	from, to := g.permitted()
	switch g.IntN(22) {
	case 0:
		return &pb.AuthUserAddRequest{Name: user, Password: user}
	case 1:
		if g.IntN(4) == 0 {
			return &pb.AuthUserDeleteRequest{Name: user}
		}
		return &pb.AuthUserChangePasswordRequest{Name: user, Password: user}
	case 2, 3:
		return &pb.AuthUserGetRequest{Name: user}
	case 4:
		return &pb.AuthUserListRequest{}
	case 5, 6, 7:
		if role == "root" {
			role = "x"
		}
		return &pb.AuthUserGrantRoleRequest{User: user, Role: role}
	case 8:
		return &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}
	case 9, 10:
		return &pb.AuthRoleAddRequest{Name: role}
	case 11:
		if g.IntN(4) == 0 {
			return &pb.AuthRoleDeleteRequest{Role: role}
		}
		return &pb.AuthRoleListRequest{}
	case 12, 13:
		return &pb.AuthRoleGetRequest{Role: role}
	case 14, 15, 16, 17:
		return &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: &authpb.Permission{PermType: authpb.Permission_Type(g.IntN(3)), Key: from, RangeEnd: to}}
	case 18, 19:
		return &pb.AuthRoleRevokePermissionRequest{Role: role, Key: from, RangeEnd: to}
	case 20:
		if g.IntN(5) == 0 {
			return &pb.AuthDisableRequest{}
		}
	}
	if g.IntN(2) == 0 {
		return &pb.AuthStatusRequest{}
	}
	return &pb.AuthEnableRequest{}
}
