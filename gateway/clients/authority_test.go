package clients

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// need is what a call wants of who makes it, once there are users.
type need int

const (
	nothing need = iota // also with a token that is none any more
	noToken
	anyUser
	reading // of the key k
	writing
	both
	root
	absent // this gateway does not have it, whoever asks
)

// calls is what each call of etcd's API needs, with a request that tries it. A call that
// is not listed here fails the test.
var calls = map[string]struct {
	need
	request proto.Message
}{
	"KV.Range":       {reading, &pb.RangeRequest{Key: k}},
	"KV.RangeStream": {reading, &pb.RangeRequest{Key: k}},
	"KV.Put":         {writing, &pb.PutRequest{Key: k2}},
	"KV.DeleteRange": {writing, &pb.DeleteRangeRequest{Key: k2}},
	"KV.Txn": {both, &pb.TxnRequest{Compare: []*pb.Compare{{Key: k, Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: 0}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: k2}}}}}}}}}},
	"KV.Compact":                {root, &pb.CompactionRequest{Revision: 1}},
	"Watch.Watch":               {reading, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: k}}}},
	"Lease.LeaseGrant":          {anyUser, &pb.LeaseGrantRequest{TTL: 100}},
	"Lease.LeaseRevoke":         {anyUser, &pb.LeaseRevokeRequest{ID: 5}},
	"Lease.LeaseKeepAlive":      {writing, &pb.LeaseKeepAliveRequest{ID: held}},
	"Lease.LeaseTimeToLive":     {reading, &pb.LeaseTimeToLiveRequest{ID: held, Keys: true}},
	"Lease.LeaseLeases":         {reading, &pb.LeaseLeasesRequest{}},
	"Cluster.MemberList":        {anyUser, &pb.MemberListRequest{}},
	"Cluster.MemberAdd":         {root, &pb.MemberAddRequest{}},
	"Cluster.MemberRemove":      {root, &pb.MemberRemoveRequest{}},
	"Cluster.MemberUpdate":      {root, &pb.MemberUpdateRequest{}},
	"Cluster.MemberPromote":     {root, &pb.MemberPromoteRequest{}},
	"Maintenance.Alarm":         {anyUser, &pb.AlarmRequest{}},
	"Maintenance.Status":        {anyUser, &pb.StatusRequest{}},
	"Maintenance.Defragment":    {root, &pb.DefragmentRequest{}},
	"Maintenance.Hash":          {root, &pb.HashRequest{}},
	"Maintenance.HashKV":        {root, &pb.HashKVRequest{}},
	"Maintenance.Snapshot":      {root, &pb.SnapshotRequest{}},
	"Maintenance.MoveLeader":    {absent, &pb.MoveLeaderRequest{}},
	"Maintenance.Downgrade":     {absent, &pb.DowngradeRequest{}},
	"Auth.Authenticate":         {nothing, &pb.AuthenticateRequest{Name: "root", Password: "root"}},
	"Auth.AuthStatus":           {noToken, &pb.AuthStatusRequest{}},
	"Auth.AuthEnable":           {root, &pb.AuthEnableRequest{}},
	"Auth.AuthDisable":          {root, nil}, // tried at the end
	"Auth.UserAdd":              {root, &pb.AuthUserAddRequest{Name: "ann"}},
	"Auth.UserGet":              {root, &pb.AuthUserGetRequest{Name: "root"}},
	"Auth.UserList":             {root, &pb.AuthUserListRequest{}},
	"Auth.UserDelete":           {root, &pb.AuthUserDeleteRequest{Name: "x"}},
	"Auth.UserChangePassword":   {root, &pb.AuthUserChangePasswordRequest{Name: "x"}},
	"Auth.UserGrantRole":        {root, &pb.AuthUserGrantRoleRequest{User: "x", Role: "x"}},
	"Auth.UserRevokeRole":       {root, &pb.AuthUserRevokeRoleRequest{Name: "x", Role: "x"}},
	"Auth.RoleAdd":              {root, &pb.AuthRoleAddRequest{Name: "reads"}},
	"Auth.RoleGet":              {root, &pb.AuthRoleGetRequest{Role: "root"}},
	"Auth.RoleList":             {root, &pb.AuthRoleListRequest{}},
	"Auth.RoleDelete":           {root, &pb.AuthRoleDeleteRequest{Role: "x"}},
	"Auth.RoleGrantPermission":  {root, &pb.AuthRoleGrantPermissionRequest{Name: "x", Perm: &authpb.Permission{Key: k}}},
	"Auth.RoleRevokePermission": {root, &pb.AuthRoleRevokePermissionRequest{Role: "x", Key: k}},
}

var k, k2 = []byte("k"), []byte("k2")

const held = 7 // a lease that has the key k

// may is what the users of this test may do.
var may = map[string][]need{
	"root":    {nothing, noToken, anyUser, reading, writing, both, root},
	"reader":  {nothing, noToken, anyUser, reading},
	"writer":  {nothing, noToken, anyUser, writing},
	"other":   {nothing, noToken, anyUser}, // of another tenant
	"revoked": {nothing, noToken, anyUser}, // the role was taken away
	"deleted": {nothing},                   // the user was, and the token is left
	"":        {nothing, noToken},
}

// refusals are the errors that mean that a call was not allowed.
var refusals = []string{"user name is empty", "permission denied", "invalid auth token"}

// grows are the calls that need room. Nobody is let do them while the disks are full.
var grows = map[string]bool{"KV.Put": true, "KV.Txn": true, "Lease.LeaseGrant": true, "Auth.UserAdd": true,
	"Auth.UserGrantRole": true, "Auth.RoleAdd": true, "Auth.RoleGrantPermission": true}

// TestAuthority makes every call as everybody: in peace, while the primary is stopped, so
// that views change, and while all disks are full.
func TestAuthority(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "demo")
	conn := dial(t, startTagmaIn(t, dir))
	tokens := prepare(t, conn)
	matrix(t, conn, "normal", tokens)
	pause(t, dir, 0)
	matrix(t, conn, "view change", tokens)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "token", tokens["reader"])
	if _, err := pb.NewAuthClient(conn).AuthDisable(ctx, &pb.AuthDisableRequest{}); err == nil || !strings.Contains(err.Error(), refusals[1]) {
		t.Errorf("a reader disables authentication: %v", err)
	}
}

func TestAuthorityOnFullDisks(t *testing.T) {
	disk := &smallDisk{FS: storage.Disk(), free: 900}
	conn := dial(t, startOn(t, disk))
	tokens := prepare(t, conn)
	disk.setFree(t, conn, 100)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "token", tokens["root"])
	for err := error(nil); err == nil; { // they look now and then
		if _, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: k, Lease: held}); err != nil && !strings.Contains(err.Error(), noSpace) {
			t.Fatal(err)
		}
	}
	matrix(t, conn, full, tokens)
}

const (
	full    = "full disks"
	noSpace = "database space exceeded"
)

// matrix makes every call as everybody.
func matrix(t *testing.T, conn *grpc.ClientConn, condition string, tokens map[string]string) {
	seen := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("etcdserverpb", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				seen++
				for user, can := range may {
					try(t, conn, condition, method, user, tokens[user], can)
				}
			}
		}
		return true
	})
	if seen != len(calls) {
		t.Errorf("etcd has %d calls, and %d are listed", seen, len(calls))
	}
}

// try makes one call and compares whether it was allowed.
func try(t *testing.T, conn *grpc.ClientConn, condition string, method protoreflect.MethodDescriptor, user, token string, can []need) {
	name := string(method.Parent().Name()) + "." + string(method.Name())
	call, ok := calls[name]
	if !ok {
		t.Errorf("%s is not listed: who may call it?", name)
		return
	}
	if call.request == nil {
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	err := ask(ctx, conn, method, call.request)
	if condition == full && grows[name] {
		if err == nil || !strings.Contains(err.Error(), noSpace) && slices.Contains(can, call.need) {
			t.Errorf("%s, %s as %q: %v", condition, name, user, err)
		}
		return
	}
	allowed := true
	for _, text := range refusals {
		allowed = allowed && (err == nil || !strings.Contains(err.Error(), text))
	}
	want := slices.Contains(can, call.need)
	if call.need == absent {
		want = allowed && err != nil && strings.Contains(err.Error(), "Unimplemented")
		allowed = true
	}
	if allowed != want {
		t.Errorf("%s, %s as %q: %v, though it may: %v", condition, name, user, err, want)
	}
}

// ask makes a call of any kind and returns how it ended, or that it began.
func ask(ctx context.Context, conn *grpc.ClientConn, method protoreflect.MethodDescriptor, request proto.Message) error {
	path := "/" + string(method.Parent().FullName()) + "/" + string(method.Name())
	kind, err := protoregistry.GlobalTypes.FindMessageByName(method.Output().FullName())
	if err != nil {
		return err
	}
	answer := kind.New().Interface()
	if !method.IsStreamingClient() && !method.IsStreamingServer() {
		return conn.Invoke(ctx, path, request, answer)
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: method.IsStreamingClient(), ServerStreams: true}, path)
	if err == nil {
		if err = stream.SendMsg(request); err == io.EOF { // already refused, and RecvMsg says why
			err = nil
		}
	}
	if err == nil && !method.IsStreamingClient() {
		err = stream.CloseSend()
	}
	if err == nil {
		err = stream.RecvMsg(answer)
	}
	if w, ok := answer.(*pb.WatchResponse); ok && err == nil && w.Canceled {
		return errorOf(w.CancelReason)
	}
	return err
}

type errorOf string

func (e errorOf) Error() string { return string(e) }

// prepare makes the users of may, and returns a token of each.
func prepare(t *testing.T, conn *grpc.ClientConn) map[string]string {
	ctx, rules, store := t.Context(), pb.NewAuthClient(conn), pb.NewKVClient(conn)
	must := func(_ any, err error) {
		t.Helper()
		check(t, err)
	}
	must(pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: held, TTL: 10_000}))
	must(store.Put(ctx, &pb.PutRequest{Key: k, Lease: held}))
	for role, p := range map[string]*authpb.Permission{
		"reads":  {PermType: authpb.Permission_READ, Key: k, RangeEnd: []byte("l")},
		"writes": {PermType: authpb.Permission_WRITE, Key: k, RangeEnd: []byte("l")},
		"others": {PermType: authpb.Permission_READWRITE, Key: []byte("l"), RangeEnd: []byte{0}},
	} {
		must(rules.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: role}))
		must(rules.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p}))
	}
	for user, role := range map[string]string{"root": "root", "reader": "reads", "writer": "writes", "other": "others", "revoked": "writes", "deleted": "reads"} {
		must(rules.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: user}))
		must(rules.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: role}))
	}
	must(rules.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	tokens := map[string]string{}
	for user := range may {
		if user != "" {
			in, err := rules.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: user})
			check(t, err)
			tokens[user] = in.Token
		}
	}
	ctx = metadata.AppendToOutgoingContext(ctx, "token", tokens["root"])
	must(rules.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: "revoked", Role: "writes"}))
	must(rules.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "deleted"}))
	return tokens
}

// pause stops a node of a demo until the test ends.
func pause(t testing.TB, dir string, id int) {
	pid := nodePID(t, dir, id)
	check(t, syscall.Kill(pid, syscall.SIGSTOP))
	t.Cleanup(func() { syscall.Kill(pid, syscall.SIGCONT) })
	check(t, inject.AwaitPaused(pid))
}
