package compat

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const listedPrefix = "listed/"

// fillListed stores short and long values that take more than one page, and returns them in key order.
func (w *watchedWrites) fillListed(t *testing.T) (values [][]byte) {
	var txn kv.Txn
	for i := range 40 {
		values = append(values, bytes.Repeat(fmt.Appendf(nil, "<%02d>", i), []int{2, 128, 129, 8000}[i%4]))
		txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "%s%02d", listedPrefix, i), Value: values[i]})
	}
	_, revision, err := w.store.Txn(w.ctx, txn)
	check(t, err)
	w.revision = revision
	return values
}

// lister lists with the gateway of a build, which lasts through all mixtures, and with a new process of its command.
type lister struct {
	watchingBuild
	gateway pb.KVClient
}

func (b watchingBuild) lister(t *testing.T) *lister {
	address, _ := testcluster.NewCLI(t, b.tagma).Gateway("--dir", b.dir, "--timeout", "1m")
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { check(t, conn.Close()) })
	return &lister{b, pb.NewKVClient(conn)}
}

// require lists four times through the gateway, so that different members send the pages.
func (l *lister) require(t *testing.T, want [][]byte) {
	t.Helper()
	keys := kv.Prefix([]byte(listedPrefix))
	for range 4 {
		reply, err := l.gateway.Range(t.Context(), &pb.RangeRequest{Key: keys.Key, RangeEnd: keys.End})
		check(t, err)
		if len(reply.Kvs) != len(want) {
			t.Fatalf("the gateway of %s lists %d of %d keys", l.name, len(reply.Kvs), len(want))
		}
		for i, pair := range reply.Kvs {
			if !bytes.Equal(pair.Value, want[i]) {
				t.Fatalf("the gateway of %s lists a wrong value for %s", l.name, pair.Key)
			}
		}
	}
	r := testcluster.NewCLI(t, l.tagma).Run("get", "--dir", l.dir, "--timeout", "1m", "--prefix", listedPrefix)
	if r.Code != 0 || r.Stderr != "" { // which would name a member that the client suspects
		t.Fatalf("the command of %s ends with code %d: %s", l.name, r.Code, r.Stderr)
	}
	for i, value := range want {
		if !strings.Contains(r.Stdout, string(value)) {
			t.Fatalf("the command of %s does not list value %d", l.name, i)
		}
	}
}
