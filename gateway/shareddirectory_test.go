package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const (
	sidecarTTL    = 15 * time.Second
	sidecarLogins = 30 * time.Second // between two logins of one application
)

// TestGatewaysShareAClientDirectory runs GATEWAYS processes with one client directory for DURATION, as sidecars
// do. The application of each logs in again and again, and keeps using its first token for a lease, a watch, puts
// and gets. No call is repeated, so any failure counts. It needs Linux, where it finds the links in /proc.
func TestGatewaysShareAClientDirectory(t *testing.T) {
	testenv.LongTier(t)
	count, err := strconv.Atoi(cmp.Or(os.Getenv("GATEWAYS"), "8"))
	must(t, err)
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("DURATION"), "20s"))
	must(t, err)
	binary, dir := filepath.Join(t.TempDir(), "tagma"), filepath.Join(t.TempDir(), "cluster")
	must(t, testenv.Build("..", binary, "./cmd/tagma"))
	cli, shared := testcluster.NewCLI(t, binary, "TAGMA_DIR="+dir, "TAGMA_TIMEOUT=1m"), filepath.Join(dir, "client")
	cli.Init(dir, 4).StartAll(binary)
	testcluster.Await(t, func() error { return cli.Run("put", "config", "0").Err() })

	sidecars := startSidecars(t, testcluster.NewCLI(t, binary), shared, count)
	enableRoot(t.Context(), t, sidecars[0].conn)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, fail := context.WithCancelCause(t.Context())
	defer fail(nil)
	for _, s := range sidecars {
		running.Go(func() { fail(fmt.Errorf("%s: %w", s.name, s.run(ctx))) })
	}
	awaitAll := func(what string, revision int64) {
		testcluster.Until(t, what, func() bool {
			must(t, context.Cause(ctx))
			return !slices.ContainsFunc(sidecars, func(s *sidecar) bool { return s.seen.Load() < revision })
		})
	}
	awaitAll("all applications to watch", 1)
	var links []string
	testcluster.Until(t, "all gateways to reach all nodes", func() bool {
		links = linksToNodes(t, shared)
		return len(links) >= 4*count
	})
	files := listFiles(t, shared)
	awaitAll("all applications to see the last change", changeConfig(ctx, t, sidecars[0].conn, duration))

	now := linksToNodes(t, shared)
	if cut := slices.DeleteFunc(slices.Clone(links), func(l string) bool { return slices.Contains(now, l) }); len(cut) > 0 {
		t.Errorf("%d of %d links were cut", len(cut), len(links))
	}
	if now := listFiles(t, shared); !slices.Equal(now, files) {
		t.Errorf("nothing has changed in the cluster, but the directory's files were %v, and are %v", files, now)
	}
	cli.Expect(1, "not logged in", "get", "config", "--user", kv.Root) // what they have written still opens, and lacks their logins
	var calls, logins int64
	for _, s := range sidecars {
		calls, logins = calls+s.calls.Load(), logins+s.logins.Load()
	}
	must(t, context.Cause(ctx))
	t.Logf("%d gateways kept %d links for %v, through %d logins and %d other calls; they share %v", count, len(links), duration, logins, calls, files)
}

// sidecar is a gateway process and its application.
type sidecar struct {
	name          string
	conn          *grpc.ClientConn
	seen          atomic.Int64 // the revision up to which it has watched
	logins, calls atomic.Int64
}

// startSidecars starts the processes at once, so that they race for the directory's files.
func startSidecars(t *testing.T, cli testcluster.CLI, dir string, count int) (all []*sidecar) {
	var processes []*testcluster.Process
	for range count {
		processes = append(processes, cli.Start("gateway", "--dir", dir, "--listen", "127.0.0.1:0", "--timeout", "1m"))
	}
	for i, p := range processes {
		address, _, _ := strings.Cut(p.Stderr.Find(" at "), ";")
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		must(t, err)
		t.Cleanup(func() { must(t, conn.Close()) })
		testcluster.Await(t, func() error {
			_, err := pb.NewAuthClient(conn).AuthStatus(t.Context(), &pb.AuthStatusRequest{})
			return err
		})
		all = append(all, &sidecar{name: fmt.Sprint("host-", i), conn: conn})
	}
	return all
}

func enableRoot(ctx context.Context, t *testing.T, conn *grpc.ClientConn) {
	auth := pb.NewAuthClient(conn)
	_, err := auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: kv.Root, Password: "secret"})
	must(t, err)
	_, err = auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: kv.Root, Role: kv.Root})
	must(t, err)
	_, err = auth.AuthEnable(ctx, &pb.AuthEnableRequest{})
	must(t, err)
}

func logInAsRoot(ctx context.Context, conn *grpc.ClientConn) (context.Context, error) {
	login, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: kv.Root, Password: "secret"})
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, login.GetToken()), err
}

// changeConfig puts the watched key every two seconds, and returns the last revision.
func changeConfig(ctx context.Context, t *testing.T, conn *grpc.ClientConn, duration time.Duration) (revision int64) {
	ctx, err := logInAsRoot(ctx, conn)
	must(t, cmp.Or(context.Cause(ctx), err))
	for end := time.Now().Add(duration); revision == 0 || time.Now().Before(end); <-time.After(2 * time.Second) {
		put, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("config")})
		must(t, cmp.Or(context.Cause(ctx), err))
		revision = put.Header.Revision
	}
	return revision
}

// run returns the first failure.
func (s *sidecar) run(anonymous context.Context) error {
	s.logins.Add(1)
	ctx, err := logInAsRoot(anonymous, s.conn)
	if err != nil {
		return fmt.Errorf("first login: %w", err)
	}
	lease, err := pb.NewLeaseClient(s.conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(sidecarTTL.Seconds())})
	if err != nil {
		return fmt.Errorf("grant: %w", err)
	}
	failures := make(chan error, 3)
	go func() { failures <- fmt.Errorf("keep-alive: %w", s.keepAlive(ctx, lease.ID)) }()
	go func() { failures <- fmt.Errorf("watch: %w", s.watch(ctx)) }()
	go func() { failures <- s.call(ctx, anonymous, lease.ID) }()
	return <-failures
}

func (s *sidecar) keepAlive(ctx context.Context, id int64) error {
	stream, err := pb.NewLeaseClient(s.conn).LeaseKeepAlive(ctx)
	for ; err == nil; <-time.After(sidecarTTL / 3) {
		s.calls.Add(1)
		if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
			return err
		}
		if r, err := stream.Recv(); err != nil || r.TTL <= 0 {
			return cmp.Or(err, errors.New("the lease has expired"))
		}
	}
	return err
}

// watch expects every version of the key, from the first.
func (s *sidecar) watch(ctx context.Context) error {
	stream, err := pb.NewWatchClient(s.conn).Watch(ctx)
	if err == nil {
		err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("config"), StartRevision: 1}}})
	}
	for version := int64(0); err == nil; {
		var r *pb.WatchResponse
		if r, err = stream.Recv(); r.GetCanceled() {
			return fmt.Errorf("it is cancelled: %v", r)
		}
		for _, e := range r.GetEvents() {
			if version++; e.Kv.Version != version {
				return fmt.Errorf("event %d has version %d", version, e.Kv.Version)
			}
			s.seen.Store(e.Kv.ModRevision)
		}
	}
	return err
}

// call puts the host's key with the first token, and gets it with a new one.
func (s *sidecar) call(first, anonymous context.Context, lease int64) error {
	store := pb.NewKVClient(s.conn)
	for latest, pause := first, rand.N(sidecarLogins); ; pause = sidecarLogins {
		s.calls.Add(2)
		put, err := store.Put(first, &pb.PutRequest{Key: []byte(s.name), Lease: lease})
		if err != nil {
			return fmt.Errorf("put: %w", err)
		}
		if r, err := store.Range(latest, &pb.RangeRequest{Key: []byte(s.name)}); err != nil || len(r.Kvs) != 1 || r.Kvs[0].ModRevision != put.Header.Revision {
			return fmt.Errorf("get: %w", cmp.Or(err, fmt.Errorf("%v after a put at revision %d", r, put.Header.Revision)))
		}
		select {
		case <-time.After(pause):
		case <-first.Done():
			return first.Err()
		}
		s.logins.Add(1)
		if latest, err = logInAsRoot(anonymous, s.conn); err != nil {
			return fmt.Errorf("login: %w", err)
		}
	}
}

// linksToNodes returns the established TCP connections to the nodes. One that was cut comes back with another socket.
func linksToNodes(t *testing.T, dir string) (links []string) {
	const remote, state, socket, established = 2, 3, 9, "01"
	genesis, err := client.ReadGenesis(filepath.Join(dir, client.GenesisFile))
	must(t, err)
	for range 3 { // the kernel may skip a line while others come and go
		table, err := os.ReadFile("/proc/net/tcp")
		must(t, err)
		for _, node := range genesis.Nodes {
			port := fmt.Sprintf(":%04X", netip.MustParseAddrPort(node.Address).Port())
			for line := range strings.Lines(string(table)) {
				if f := strings.Fields(line); strings.HasSuffix(f[remote], port) && f[state] == established {
					links = append(links, f[socket])
				}
			}
		}
	}
	slices.Sort(links)
	return slices.Compact(links)
}

// listFiles returns the names of a directory's files, with the times at which they were written.
func listFiles(t *testing.T, dir string) (files []string) {
	must(t, filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		stat, err := entry.Info()
		if err == nil {
			files = append(files, entry.Name()+stat.ModTime().Format(" 15:04:05.000"))
		}
		return err
	}))
	return files
}
