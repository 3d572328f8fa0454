//go:build scaleout

package compat

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// kubernetesLoad uses a keyspace with authentication as Kubernetes' API server does. It creates keys with
// a lease that it keeps alive, watches them, and compacts the history. It keeps one gateway of this build throughout.
// Like etcd's client, it repeats a call only after another login, and only if the gateway has refused its token.
type kubernetesLoad struct {
	keyLoad
	conn  *grpc.ClientConn
	lease int64
	token atomic.Pointer[string]

	watched  atomic.Int64 // revision of the last event
	events   atomic.Int64 // so far
	compact  sync.Mutex   // guards the next two
	version  int64        // of compactKey
	compacts int64        // the revision of the last compaction
}

const compactKey = "compact_rev_key"

func (c *operated) startKubernetesLoad(released string) *kubernetesLoad {
	t, flags := c.t, []string{"--dir", c.Dir, "--keyspace", "kubernetes"}
	l := &kubernetesLoad{conn: c.etcdGateway(c.tagma, "client", "kubernetes")}
	l.cli, l.flags = testcluster.NewCLI(t, released).Stdin("secret\nsecret\n"), flags
	for _, command := range []string{"user add root", "user grant-role root root", "auth enable"} {
		l.cli.Output(l.args(strings.Fields(command)...)...)
	}
	check(t, l.logIn(t.Context()))
	l.lease = must(pb.NewLeaseClient(l.conn).LeaseGrant(l.authorized(t.Context()), &pb.LeaseGrantRequest{TTL: 120})).ID
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	watching.Go(func() {
		if err := l.watch(t.Context()); t.Context().Err() == nil {
			t.Errorf("the watch ends after revision %d: %v", l.watched.Load(), err)
		}
	})
	l.start(t, 200*time.Millisecond, func(key string) (string, error) { return key, l.write(context.Background(), key) })
	return l
}

func (l *kubernetesLoad) logIn(ctx context.Context) error {
	login, err := pb.NewAuthClient(l.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	if err == nil {
		l.token.Store(&login.Token)
	}
	return err
}

func (l *kubernetesLoad) authorized(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, *l.token.Load())
}

// call allows for three logins, because the callers share the token, and the groups switch at different times.
func (l *kubernetesLoad) call(ctx context.Context, f func(context.Context) error) error {
	err := f(l.authorized(ctx))
	for i := 0; i < 3 && errors.Is(rpctypes.Error(err), rpctypes.ErrInvalidAuthToken); i++ {
		if err = l.logIn(ctx); err == nil {
			err = f(l.authorized(ctx))
		}
	}
	return err
}

func (l *kubernetesLoad) write(ctx context.Context, key string) error {
	err := l.call(ctx, func(ctx context.Context) error {
		reply, err := pb.NewKVClient(l.conn).Txn(ctx, putIfUnchanged(&pb.PutRequest{Key: []byte(key), Value: []byte(key), Lease: l.lease}, 0))
		if err == nil && !reply.Succeeded {
			return errors.New("it exists already")
		}
		return err
	})
	if err != nil || !strings.HasSuffix(key, "0") {
		return err
	}
	return errors.Join(l.call(ctx, l.keepAlive), l.compactHistory(ctx))
}

func (l *kubernetesLoad) keepAlive(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	renewals, err := pb.NewLeaseClient(l.conn).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	_ = renewals.Send(&pb.LeaseKeepAliveRequest{ID: l.lease}) // Recv has the cause of a failure
	renewed, err := renewals.Recv()
	if err == nil && renewed.TTL <= 0 {
		return errors.New("the lease has expired")
	}
	return err
}

// compactHistory claims the compaction by the version of compactKey, and then compacts what the watch has seen.
func (l *kubernetesLoad) compactHistory(ctx context.Context) error {
	l.compact.Lock()
	defer l.compact.Unlock()
	store, revision := pb.NewKVClient(l.conn), l.watched.Load()
	if revision <= l.compacts {
		return nil
	}
	claim := putIfUnchanged(&pb.PutRequest{Key: []byte(compactKey), Value: strconv.AppendInt(nil, revision, 10)}, 0)
	claim.Compare[0].Target, claim.Compare[0].TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{Version: l.version}
	err := l.call(ctx, func(ctx context.Context) error {
		reply, err := store.Txn(ctx, claim)
		if err == nil && !reply.Succeeded {
			return fmt.Errorf("%s is no longer at version %d", compactKey, l.version)
		}
		return err
	})
	if err != nil {
		return err
	}
	l.version, l.compacts = l.version+1, revision
	return l.call(ctx, func(ctx context.Context) error {
		_, err := store.Compact(ctx, &pb.CompactionRequest{Revision: revision})
		return err
	})
}

// watch resumes only after the code that etcd's client does not take as final.
func (l *kubernetesLoad) watch(ctx context.Context) (err error) {
	for err == nil || status.Code(err) == codes.Unavailable {
		if err = l.logIn(ctx); err == nil {
			err = l.follow(l.authorized(ctx))
		}
	}
	return err
}

func (l *kubernetesLoad) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := pb.NewWatchClient(l.conn).Watch(ctx)
	if err != nil {
		return err
	}
	create := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), StartRevision: l.watched.Load() + 1}
	_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) // Recv has the cause of a failure
	for {
		r, err := stream.Recv()
		if err != nil {
			return err
		} else if r.Canceled {
			return fmt.Errorf("it is cancelled: %v", r)
		}
		for _, e := range r.Events {
			if l.watched.Swap(e.Kv.ModRevision) >= e.Kv.ModRevision || e.Kv.Version != 1 {
				return fmt.Errorf("it reports %v", e)
			}
			l.events.Add(1)
		}
	}
}

// update has nothing to replace.
func (*kubernetesLoad) update(string) {}

func (l *kubernetesLoad) stopAndVerify(t *testing.T) {
	t.Helper()
	l.stop()
	testcluster.Await(t, func() error {
		if got := l.events.Load(); got != l.written.Load() {
			return fmt.Errorf("the watch has reported %d of %d keys", got, l.written.Load())
		}
		return nil
	})
	check(t, l.call(t.Context(), func(ctx context.Context) error {
		store, all := pb.NewKVClient(l.conn), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}
		reply, err := store.Range(ctx, all)
		if err == nil && reply.Count != l.written.Load() {
			return fmt.Errorf("%d of %d acknowledged keys are left", reply.Count, l.written.Load())
		} else if err != nil {
			return err
		}
		all.Revision = l.compacts - 1
		if _, err := store.Range(ctx, all); !errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
			return fmt.Errorf("a read before the compaction at revision %d gives %v", l.compacts, err)
		}
		return nil
	}))
	t.Logf("%d keys kept their lease and were watched, through %d compactions", l.written.Load(), l.version)
}
