package live

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// withGrants replaces a thief's random grants. $K stands for the scene's first keyspace.
func withGrants(texts ...string) func(*scene) {
	return func(s *scene) {
		s.thief.Client.Grants = nil
		for _, text := range texts {
			g, err := directory.ParseGrant(strings.ReplaceAll(text, "$K", s.main))
			s.must(err)
			s.thief.Client.Grants = append(s.thief.Client.Grants, g)
		}
	}
}

// Each seed has keyspaces of its own in one cluster. A further guarantee about a theft is one more step at the end of a seed.
func TestStolenKeyStaysWithinItsGrants(t *testing.T) {
	testenv.Slow(t)
	cluster := testcluster.Start(t, testcluster.Genesis(4), node.Options{})
	// The first reads everything, which shows that each way would reveal a secret. The second writes everything.
	chosen := []func(*scene){withGrants("$K*=read", "$K:a/=write", "$K-other:b/=create"), withGrants("$K*=write")}
	for seed := range uint64(len(chosen)) + testenv.Runs(48) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			var edit func(*scene)
			if seed < uint64(len(chosen)) {
				edit = chosen[seed]
			}
			s := newScene(t, cluster, seed, edit)
			undo := s.prepareUndo()
			for way, count := range s.attack() {
				if seed == 0 && count == 0 {
					t.Errorf("%s has shown the thief nothing, although it may read everything", way)
				}
			}
			s.checkGrants()
			undo.check()
		})
	}
}

func TestKeyWithPrefixes(t *testing.T) {
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	s := newScene(t, cluster, 0, withGrants("$K:a/=create", "$K:c/=write"))
	a := s.serve(s.stolen)
	defer a.close()
	conn, err := grpc.NewClient(a.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.must(err)
	defer func() { s.must(conn.Close()) }()
	a.checkDenials(conn)
	a.checkWatches(conn)
}

// checkDenials requires that the key's holder is told the command which grants a missing right. Whoever has its
// DynamoDB credentials counts as that. Other callers of its gateway learn the missing right, and none of the present ones.
func (a apis) checkDenials(conn *grpc.ClientConn) {
	ctx, present := a.Context(), fmt.Sprintf("tagma client add %s --grant s000:a/=create --grant s000:c/=write --grant ", a.thief.Client.Key)
	names := func(text, grant string) {
		a.Helper()
		if !strings.Contains(text, present+grant) {
			a.Errorf("%q does not name the grant %s", text, grant)
		}
	}
	denied := func(err error, grant string) {
		a.Helper()
		if !errors.Is(err, client.ErrDenied) || client.Unknown(err) {
			a.Fatalf("without the grant %s: %v", grant, err)
		}
		names(err.Error(), grant)
	}
	_, _, err := a.stolen.Put(ctx, kv.Put{Key: []byte("a/new")})
	a.must(err)
	_, _, err = a.stolen.Put(ctx, kv.Put{Key: []byte("a/new")})
	denied(err, "s000:a/new=write")
	denied(a.stolen.Compact(ctx, 2), "s000=admin")
	denied(a.stolen.ControlPlane().RequireAdmin(ctx), "s000=admin")
	a.must(a.owner.ControlPlane().RequireAdmin(ctx))
	_, _, err = a.stolen.Keyspace(a.other).Get(ctx, []byte("k"))
	denied(err, "s000-other=read")
	for _, err := range a.stolen.Watch(ctx, kv.Prefix([]byte("b/")), client.WatchOptions{}) {
		denied(err, "s000:b/=read")
	}

	discreet := func(text, cause string) {
		a.Helper()
		if !strings.Contains(text, cause) || strings.Contains(text, "s000:c/") {
			a.Errorf("%q must say %q, and name no grant", text, cause)
		}
	}
	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("b/1")})
	if discreet(status.Convert(err).Message(), `lacks the right read for "b/1"`); status.Code(err) != codes.PermissionDenied {
		a.Errorf("etcd's API answers with %v", err)
	}
	code, body := a.do(a.request(ctx, http.MethodGet, "/v1/keys/b/1?table="+plainTable, ""))
	if discreet(string(body), "lacks the right read"); code != http.StatusForbidden {
		a.Errorf("/v1 answers with %d", code)
	}
	stranger := a.serve(a.stolen.Keyspace(a.other))
	defer stranger.close()
	for _, path := range []string{"/v1/keys/k", "/health", "/readyz"} {
		_, body = stranger.do(stranger.request(ctx, http.MethodGet, path, ""))
		discreet(string(body), "may not use keyspace")
	}
	_, body = a.dynamo("Scan", fmt.Sprintf(`{"TableName":%q}`, dynamoTable))
	if names(string(body), "'s000/tables/items/*"); !strings.Contains(string(body), "AccessDeniedException") {
		a.Errorf("DynamoDB's API answers with %s", body)
	}
}

// checkWatches requires that watches on both sides of a forbidden prefix get their events, and end when a grant does.
func (a apis) checkWatches(conn *grpc.ClientConn) {
	ctx, both := a.Context(), []kv.Interval{kv.Prefix([]byte("a/")), kv.Prefix([]byte("c/"))}
	list, _, err := a.stolen.RevisionsOf(ctx, 1, a.before[a.main].revision, client.Selection{Ranges: both})
	if a.must(err); len(list) == 0 {
		a.Error("two granted ranges have no history")
	}
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	a.must(err)
	const watchers = 60 // after which a gateway would subscribe to all keys
	key := func(i int) []byte { return fmt.Appendf(nil, "%s%d/%d", both[i%2].Key, i%7, i) }
	for i := range watchers {
		a.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key(i)}}}))
		if r, err := stream.Recv(); err != nil || r.Canceled {
			a.Fatalf("watcher %d: %v, %v", i, r, err)
		}
	}
	for _, i := range []int{0, watchers - 1} {
		a.own(a.main, kv.Put{Key: key(i)})
		if r, err := stream.Recv(); err != nil || len(r.Events) != 1 || string(r.Events[0].Kv.Key) != string(key(i)) {
			a.Fatalf("the event of watcher %d: %v, %v", i, r, err)
		}
	}

	watch := a.stolen.Watch(ctx, both[0], client.WatchOptions{})
	narrower := a.thief.Client
	narrower.Grants = []directory.Grant{{Keyspaces: a.main, Prefix: "c/", Right: machine.RightWrite}}
	a.cluster.Submit(testcluster.Admin(a, a.cluster.Options), &directory.PutClient{Client: narrower})
	a.own(a.main, kv.Put{Key: key(0)})
	for r, err := range watch {
		if !errors.Is(err, client.ErrDenied) {
			a.Fatalf("without its grant, a watch gets %v, %v", r, err)
		}
	}
	if r, err := stream.Recv(); status.Code(err) != codes.PermissionDenied && !r.GetCanceled() {
		a.Errorf("without its grant, a gateway's watcher gets %v, %v", r, err)
	}
}
