package hashtest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/internal/test/overlay"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	counted = 300 // writes whose values are counted
	writes  = 700 // the later ones replace those values, and bring their checkpoints
	keys    = 200 // more than the slots between two checkpoints, so the trees have most previous values
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// countingTagma builds tagma with testdata/sha256 in every file of this module that imports crypto/sha256.
func countingTagma(t *testing.T) string {
	const original, counting = `"crypto/sha256"`, `"github.com/tagma-db/tagma/cmd/tagma/hashtest/testdata/sha256"`
	root, dir, files := testcluster.Source(t), t.TempDir(), map[string]string{}
	check(t, fs.WalkDir(os.DirFS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || strings.Contains(name, "testdata/") {
			return nil // other tests may create and delete files meanwhile
		}
		source, err := os.ReadFile(filepath.Join(root, name))
		if strings.Contains(string(source), original) {
			files[name] = strings.Replace(string(source), original, counting, 1)
		}
		return err
	}))
	flag, err := overlay.Write(root, dir, files)
	check(t, err)
	if out, err := exec.Command("go", "build", "-C", root, flag, "-o", dir, "./cmd/tagma").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return filepath.Join(dir, "tagma")
}

func label(write int) string { return fmt.Sprintf("counted value %d;", write) }

// writeAndWatch replaces objects of 3 kB if their revisions are unchanged, beside a watcher of previous values.
func writeAndWatch(t *testing.T, address string) {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	defer func() { check(t, conn.Close()) }()
	watch, err := pb.NewWatchClient(conn).Watch(t.Context())
	check(t, err)
	create := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true}
	check(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	_, err = watch.Recv()
	check(t, err)
	revisions := map[string]int64{}
	for i := range writes {
		key := fmt.Sprint("k", i%keys)
		if i%4 == 0 { // the write buffer has its previous value
			key = "k"
		}
		unchanged := &pb.Compare{Key: []byte(key), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revisions[key]}}
		put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: fmt.Appendf(nil, "%3000s", label(i))}}
		reply, err := pb.NewKVClient(conn).Txn(t.Context(), &pb.TxnRequest{Compare: []*pb.Compare{unchanged}, Success: []*pb.RequestOp{{Request: put}}})
		check(t, err)
		events, err := watch.Recv()
		check(t, err)
		if !reply.Succeeded || len(events.Events) != 1 || (events.Events[0].PrevKv != nil) != (revisions[key] != 0) {
			t.Fatalf("write %d: %v, with the events %v", i, reply, events)
		}
		revisions[key] = reply.Header.Revision
	}
}

// A node hashes a value for its request and for its row, and a gateway for its event and as a previous value.
// On a busy machine some requests and events arrive twice, and are hashed again. A fault in the code affects
// at least the quarter of the values that belong to one key.
func TestAProcessHashesAValueAtMostTwice(t *testing.T) {
	testenv.LongTier(t)
	tagma := countingTagma(t)
	cli := testcluster.NewCLI(t, tagma)
	nodes := cli.Init(filepath.Join(t.TempDir(), "cluster"), 4)
	nodes.StartAll(tagma)
	testcluster.Await(t, func() error { return cli.Run("status", "--dir", nodes.Dir).Err() })
	address, gateway := cli.Gateway("--dir", filepath.Join(nodes.Dir, "client"), "--timeout", "1m")
	writeAndWatch(t, address)
	processes := map[string]*testcluster.Process{"the gateway": gateway}
	for id := range 4 {
		processes[fmt.Sprint("node ", id)] = nodes.Node(id)
	}
	for name, p := range processes {
		report, values := p.Stderr.String(), map[hashings]int{}
		more, repeated := 0, 0
		for i := range counted {
			h := hashings{strings.Count(report, label(i)+" in a frame"), strings.Count(report, label(i)+" elsewhere")}
			if values[h]++; min(h.inFrames, 1)+h.elsewhere > 2 {
				more++
			}
			if h.inFrames > 1 {
				repeated++
			}
		}
		t.Logf("%s: values by the times that they were hashed: %+v", name, values)
		if more > counted/10 || repeated > counted/2 || values[hashings{}] == counted {
			t.Errorf("%s has hashed %d of %d values more than twice, %d in several frames, and %d never", name, more, counted, repeated, values[hashings{}])
		}
	}
}

// hashings counts how often one process has hashed one value.
type hashings struct{ inFrames, elsewhere int }
