package gateway

import (
	"bytes"
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// The pages of a long range make one response, and count against the budget until they are sent.
func TestLongRangeIsOneResponse(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster := testcluster.New(kv.Machine{})
	defer cluster.Close()
	g, err := New(Options{Client: cluster.Client})
	must(err)
	defer g.Close()
	var pairs []kv.KV
	for i := range byte(6) {
		put := kv.Put{Key: []byte{'k', i}, Value: bytes.Repeat([]byte{i}, 700<<10)}
		_, revision, err := cluster.Client.Put(t.Context(), put)
		must(err)
		pairs = append(pairs, kv.KV{Key: put.Key, Value: put.Value, Create: revision, Mod: revision, Version: 1})
	}
	for _, limit := range []int64{0, 4} {
		request := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit}
		response, err := handleLongRange(t.Context(), request, nil, func(ctx context.Context, _ any) (any, error) {
			return (&kvServer{g: g}).Range(ctx, request)
		})
		must(err)
		memory := newBudget(0)
		buffers, err := meteredCodec{}.Marshal(meteredMessage{response, &reservation{parent: memory}})
		must(err)
		var got pb.RangeResponse
		must(proto.Unmarshal(buffers.Materialize(), &got))
		want := kv.RangeReply{KVs: pairs, Count: 6, More: limit > 0}
		if want.More {
			want.KVs = pairs[:limit]
		}
		if !proto.Equal(&got, rangeResponse(g.at(pairs[5].Mod), want)) || len(buffers) < 3 {
			t.Errorf("limit %d: %d of %d pairs in %d buffers, more: %v", limit, len(got.Kvs), got.Count, len(buffers), got.More)
		}
		held := memory.used.Load()
		if buffers.Free(); held < int64(len(want.KVs))*700<<10 || memory.used.Load() != 0 {
			t.Errorf("limit %d: %d bytes were reserved, and %d remain", limit, held, memory.used.Load())
		}
	}
}

// A range whose filters leave few pairs in each page can still be long.
func TestSmallPagesCountAgainstTheBudget(t *testing.T) {
	long, memory := &longRange{rest: &pb.RangeResponse{}}, newBudget(0)
	var pairs []kv.KV
	for i := range byte(100) {
		pairs = append(pairs, kv.KV{Key: []byte{i}, Value: make([]byte, smallAnswer/3)})
		if err := long.add(pairs[i:]); err != nil {
			t.Fatal(err)
		}
	}
	buffers, err := meteredCodec{}.Marshal(meteredMessage{long, &reservation{parent: memory}})
	if err != nil {
		t.Fatal(err)
	}
	defer buffers.Free()
	if held := int(memory.used.Load()); held < buffers.Len()-smallAnswer {
		t.Errorf("%d of %d bytes are reserved", held, buffers.Len())
	}
	var got pb.RangeResponse
	if err := proto.Unmarshal(buffers.Materialize(), &got); err != nil || !proto.Equal(&got, &pb.RangeResponse{Kvs: pairsOf(pairs)}) {
		t.Errorf("%d pairs, %v", len(got.Kvs), err)
	}
}
