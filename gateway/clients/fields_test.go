package clients

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Every field of every request is in exactly one of four lists. An entry is the name of a
// message followed by the names of some of its fields.

// honouredAsInEtcd are set by the random requests of TestDifferences and TestRules, which
// compare each answer with etcd's.
var honouredAsInEtcd = []string{
	"RangeRequest serializable key range_end limit revision sort_order sort_target keys_only count_only",
	"RangeRequest min_mod_revision max_mod_revision min_create_revision max_create_revision",
	"PutRequest key value lease prev_kv ignore_value ignore_lease",
	"DeleteRangeRequest key range_end prev_kv",
	"TxnRequest compare success failure",
	"Compare result target key range_end version create_revision mod_revision value lease",
	"RequestOp request_range request_put request_delete_range request_txn",
	"CompactionRequest revision",
	"WatchCreateRequest key range_end start_revision filters prev_kv",
	"LeaseGrantRequest ID TTL", "LeaseRevokeRequest ID", "LeaseKeepAliveRequest ID", "LeaseTimeToLiveRequest ID keys",
	"AuthUserAddRequest name password", "AuthUserChangePasswordRequest name password",
	"AuthUserGetRequest name", "AuthUserDeleteRequest name",
	"AuthUserGrantRoleRequest user role", "AuthUserRevokeRoleRequest name role",
	"AuthRoleAddRequest name", "AuthRoleGetRequest role", "AuthRoleDeleteRequest role",
	"AuthRoleGrantPermissionRequest name perm", "Permission permType key range_end",
	"AuthRoleRevokePermissionRequest role key range_end",
}

// honouredFields are the other honoured fields, with the test that shows it.
var honouredFields = map[string]func(*testing.T){
	"WatchRequest create_request cancel_request progress_request": TestWatchStream,
	"WatchCreateRequest watch_id fragment":                        TestWatchStream,
	"WatchCancelRequest watch_id":                                 TestWatchStream,
	"WatchCreateRequest progress_notify":                          TestProgressIsTold,
	"AuthenticateRequest name password":                           TestEmptyPassword,
	"AuthUserAddRequest options":                                  TestFieldEffects,
	"UserAddOptions no_password":                                  TestFieldEffects,
	"HashKVRequest revision":                                      TestFieldEffects,
	"AlarmRequest action alarm":                                   TestAlarm,
	"LockRequest name lease":                                      TestLocksOfTheServer,
	"UnlockRequest key":                                           TestLocksOfTheServer,
	"CompactionRequest physical":                                  TestHeavySpaceComesBack,
	"CampaignRequest name lease value":                            TestLocksOfTheServer,
	"ProclaimRequest leader value":                                TestLocksOfTheServer,
	"ResignRequest leader":                                        TestLocksOfTheServer,
	"LeaderRequest name":                                          TestLocksOfTheServer,
	"LeaderKey key rev lease":                                     TestLocksOfTheServer,
}

// ignoredFields have no effect, for the reason given.
var ignoredFields = map[string]string{
	"MemberListRequest linearizable": "the members are the gateway's own configuration, and a quorum is always consulted",
	"AlarmRequest memberID":          "it selects the alarm to raise or disarm, and alarms start and end by themselves",
	"LeaderKey name":                 "the key contains the election's name",
}

// refusedFields make a request fail. Entries without fields are refused values of honoured ones.
var refusedFields = []struct {
	fields  string
	request proto.Message
	text    string
}{
	{"AuthUserAddRequest hashedPassword", &pb.AuthUserAddRequest{Name: "a", HashedPassword: "x"}, "hashedPassword is not supported"},
	{"AuthUserChangePasswordRequest hashedPassword", &pb.AuthUserChangePasswordRequest{Name: "a", HashedPassword: "x"}, "hashedPassword is not supported"},
	{"MemberAddRequest peerURLs isLearner", &pb.MemberAddRequest{PeerURLs: []string{"a"}, IsLearner: true}, "tagma node"},
	{"MemberRemoveRequest ID", &pb.MemberRemoveRequest{ID: 1}, "tagma node"},
	{"MemberUpdateRequest ID peerURLs", &pb.MemberUpdateRequest{ID: 1, PeerURLs: []string{"a"}}, "tagma node"},
	{"MemberPromoteRequest ID", &pb.MemberPromoteRequest{ID: 1}, "tagma node"},
	{"MoveLeaderRequest targetID", &pb.MoveLeaderRequest{TargetID: 1}, "Unimplemented"},
	{"DowngradeRequest action version", &pb.DowngradeRequest{Action: pb.DowngradeRequest_ENABLE, Version: "3.6"}, "Unimplemented"},
	{"", &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE}, "Unimplemented"},
	{"", &pb.AlarmRequest{Action: 9}, "9 is not a valid"},
	{"", &pb.AuthRoleGrantPermissionRequest{Name: "a", Perm: &authpb.Permission{PermType: 9, Key: k}}, "9 is not a valid"},
	{"", &pb.TxnRequest{Compare: []*pb.Compare{{Key: k, Target: 9}}}, "9 is not a valid"},
	{"", &pb.TxnRequest{Compare: []*pb.Compare{{Key: k, Result: 256}}}, "256 is not a valid"},
}

// methodsByRequest finds a method for each request type of etcd's services.
func methodsByRequest() map[protoreflect.MessageDescriptor]protoreflect.MethodDescriptor {
	all := map[protoreflect.MessageDescriptor]protoreflect.MethodDescriptor{}
	for _, pkg := range []protoreflect.FullName{"etcdserverpb", "v3lockpb", "v3electionpb"} {
		protoregistry.GlobalFiles.RangeFilesByPackage(pkg, func(f protoreflect.FileDescriptor) bool {
			for i := range f.Services().Len() {
				methods := f.Services().Get(i).Methods()
				for j := range methods.Len() {
					all[methods.Get(j).Input()] = methods.Get(j)
				}
			}
			return true
		})
	}
	return all
}

func fieldName(f protoreflect.FieldDescriptor) string {
	return string(f.Parent().Name() + "." + f.Name())
}

func collectFields(m protoreflect.MessageDescriptor, into map[string]bool) {
	for i := range m.Fields().Len() {
		if f := m.Fields().Get(i); !into[fieldName(f)] {
			if into[fieldName(f)] = true; f.Message() != nil {
				collectFields(f.Message(), into)
			}
		}
	}
}

// generatedFields are those that the random requests set.
func generatedFields(t *testing.T) map[string]bool {
	set := map[string]bool{}
	g := &ruler{generator{Rand: rand.New(rand.NewPCG(0, 1)), revision: 100}}
	for range 3000 {
		for _, r := range []proto.Message{g.request(), g.rule()} {
			check(t, protorange.Range(r.ProtoReflect(), func(p protopath.Values) error {
				if f := p.Path.Index(-1).FieldDescriptor(); f != nil {
					set[fieldName(f)] = true
				}
				return nil
			}))
		}
	}
	return set
}

// TestEveryRequestField fails if etcd's API has a request field that nobody has decided on.
func TestEveryRequestField(t *testing.T) {
	unlisted := map[string]bool{}
	for request := range methodsByRequest() {
		collectFields(request, unlisted)
	}
	t.Logf("%d request fields", len(unlisted))
	list := func(entry string) (names []string) {
		message, fields, _ := strings.Cut(entry, " ")
		for field := range strings.FieldsSeq(fields) {
			name := message + "." + field
			if !unlisted[name] {
				t.Errorf("%s does not exist, or is listed twice", name)
			}
			delete(unlisted, name)
			names = append(names, name)
		}
		return names
	}
	generated := generatedFields(t)
	for _, entry := range honouredAsInEtcd {
		for _, name := range list(entry) {
			if !generated[name] {
				t.Errorf("no random request sets %s", name)
			}
		}
	}
	for entry := range honouredFields {
		list(entry)
	}
	for entry := range ignoredFields {
		list(entry)
	}
	for _, r := range refusedFields {
		list(r.fields)
	}
	for name := range unlisted {
		t.Errorf("%s is not listed as honoured, refused or ignored", name)
	}
}

// TestFieldEffects sends the refused fields, and the honoured ones that no other test covers.
func TestFieldEffects(t *testing.T) {
	ctx, tagma := t.Context(), cli{filepath.Join(t.TempDir(), "demo")}
	conn := dial(t, startTagmaIn(t, tagma.dir))
	methods := methodsByRequest()
	for _, r := range refusedFields {
		wantError(t, ask(ctx, conn, methods[r.request.ProtoReflect().Descriptor()], r.request), r.text)
	}

	hash := func(revision int64) uint32 {
		r, err := pb.NewMaintenanceClient(conn).HashKV(ctx, &pb.HashKVRequest{Revision: revision})
		check(t, err)
		return r.Hash
	}
	first, before := write(ctx, t, conn), hash(0)
	if write(ctx, t, conn); hash(first) != before || hash(0) == before {
		t.Error("HashKV ignores its revision")
	}

	rules := pb.NewAuthClient(conn)
	tagma.expect(t, "", 0, "created", "role", "add", "clerk")
	tagma.expect(t, "", 0, "updated", "role", "grant-permission", "clerk", "READ", "k")
	role, err := rules.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: "clerk"})
	if check(t, err); role.Perm[0].PermType != authpb.Permission_READ {
		t.Errorf("READ granted %v", role.Perm[0].PermType)
	}

	_, err = rules.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "a", Password: "a", Options: &authpb.UserAddOptions{NoPassword: true}})
	check(t, err)
	prepare(t, conn)
	_, err = rules.Authenticate(ctx, &pb.AuthenticateRequest{Name: "a", Password: "a"})
	wantError(t, err, "authentication failed")
}
