package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const watcherProgram = "internal/test/compat/testdata/watcher"

// TestWatchesAcrossBuilds watches a group of four with the Go client and the gateway of both the release
// and this build. The group goes from the release to this build one node at a time, and then back.
//
// Four watchers run throughout, so they meet restarts of every node beside writes. In each mixture of
// builds, four more start in new processes, read some history and then follow new writes. Each
// watcher must report every event once and in order, with its previous value. In each mixture, the gateway and
// the command of both builds also list long values.
func TestWatchesAcrossBuilds(t *testing.T) {
	t.Parallel()
	release := NewestRelease
	released := watchingBuild{name: release.String(), tagma: release.Binary(t), watcher: release.Program(t, watcherProgram)}
	current := watchingBuild{name: "this build", tagma: testcluster.Tagma(t), watcher: testcluster.Program(t, watcherProgram)}
	nodes := testcluster.NewCLI(t, released.tagma).Init(filepath.Join(t.TempDir(), "cluster"), 4, "--clients", "2")
	nodes.StartAll(released.tagma)
	released.dir, current.dir = filepath.Join(nodes.Dir, "client-1"), filepath.Join(nodes.Dir, "client")
	c, writes := operate(t, nodes), newWatchedWrites(t, nodes.Dir)
	c.awaitHealth(release.Protocol())
	listed := writes.fillListed(t)
	gateways := []*lister{released.lister(t), current.lister(t)}
	lasting := append(released.watch(t, 1), current.watch(t, 1)...)

	checkMixture := func(name string) {
		t.Helper()
		from := writes.revision + 1
		check(t, writes.round())
		passed := t.Run(name, func(t *testing.T) {
			fresh := append(released.watch(t, from), current.watch(t, from)...)
			writes.requireSeenBy(t, fresh)
			check(t, writes.round())
			writes.requireSeenBy(t, fresh)
			writes.requireSeenBy(t, lasting)
			for _, l := range gateways {
				l.require(t, listed)
			}
		})
		if !passed {
			t.FailNow()
		}
	}
	replace := func(id int, tagma string) {
		written := make(chan error, 1)
		go func() { written <- writes.round() }()
		c.Stop(id)
		check(t, <-written)
		check(t, writes.round())
		writes.requireSeenBy(t, lasting) // from three nodes
		c.Start(id, tagma)
		check(t, writes.round())
		c.awaitHealth(release.Protocol())
	}
	checkMixture("0 of 4 new")
	for id := range 4 {
		replace(id, current.tagma)
		checkMixture(fmt.Sprintf("%d of 4 new", id+1))
	}
	for id := range 4 {
		replace(id, released.tagma)
		checkMixture(fmt.Sprintf("back to %d of 4 new", 3-id))
	}
	c.requireNoEvidence()
}

// watchingBuild holds the programs of one build, and the client directory that only they use.
type watchingBuild struct{ name, tagma, watcher, dir string }

// watch starts the build's Go client and its gateway. Both watch watchedPrefix from a revision until the test ends.
func (b watchingBuild) watch(t *testing.T, from int64) []*watcher {
	return []*watcher{b.watchWithClient(t, from), b.watchWithGateway(t, from)}
}

// watcher is a running watch.
type watcher struct {
	name string
	from int64
	// received returns the events so far, and an error once the watch has ended.
	received func() ([]kv.Event, error)
}

func (b watchingBuild) watchWithClient(t *testing.T, from int64) *watcher {
	p := testcluster.NewCLI(t, b.watcher).Start(b.dir, watchedPrefix, strconv.FormatInt(from, 10))
	return &watcher{"the client of " + b.name, from, func() (events []kv.Event, err error) {
		for line := range strings.Lines(p.Stdout.String()) {
			if !strings.HasSuffix(line, "\n") { // it is still being written
				break
			}
			var revision client.Revision
			if err := json.Unmarshal([]byte(line), &revision); err != nil {
				return nil, err
			}
			events = append(events, revision.Events...)
		}
		if complaint := p.Stderr.String(); complaint != "" {
			err = errors.New(complaint)
		}
		return events, err
	}}
}

// watchWithGateway uses etcd's gRPC API directly, because etcd's client would resume a broken stream.
func (b watchingBuild) watchWithGateway(t *testing.T, from int64) *watcher {
	address, _ := testcluster.NewCLI(t, b.tagma).Gateway("--dir", b.dir, "--timeout", "1m")
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { check(t, conn.Close()) })
	stream, err := pb.NewWatchClient(conn).Watch(t.Context())
	check(t, err)
	keys := kv.Prefix([]byte(watchedPrefix))
	create := &pb.WatchCreateRequest{Key: keys.Key, RangeEnd: keys.End, StartRevision: from, PrevKv: true}
	check(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))

	var mu sync.Mutex
	var events []kv.Event
	var ended error
	go func() {
		for running := true; running; {
			response, err := stream.Recv()
			if response.GetCanceled() {
				err = fmt.Errorf("the gateway has cancelled the watch: %v", response)
			}
			mu.Lock()
			for _, e := range response.GetEvents() {
				events = append(events, fromEtcd(e))
			}
			ended, running = err, err == nil
			mu.Unlock()
		}
	}()
	return &watcher{"the gateway of " + b.name, from, func() ([]kv.Event, error) {
		mu.Lock()
		defer mu.Unlock()
		return events, ended
	}}
}

func fromEtcd(e *mvccpb.Event) kv.Event {
	convert := func(p *mvccpb.KeyValue) *kv.KV {
		if p == nil {
			return nil
		}
		return &kv.KV{Key: p.Key, Value: p.Value, Create: p.CreateRevision, Mod: p.ModRevision, Version: p.Version}
	}
	return kv.Event{Deleted: e.Type == mvccpb.DELETE, KV: *convert(e.Kv), Prev: convert(e.PrevKv)}
}
