package gateway

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tagma-db/tagma/gateway/internal/footprint"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// requestTypes returns the request of each method of every service that is linked.
func requestTypes(t testing.TB) (all []protoreflect.MessageType) {
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				request, err := protoregistry.GlobalTypes.FindMessageByName(methods.Get(j).Input().FullName())
				must(t, err)
				all = append(all, request)
			}
		}
	}
	return all
}

func protoField(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

// FuzzProtoFootprint checks that the codec allocates no more than it reserves, for any request type.
func FuzzProtoFootprint(f *testing.F) {
	const many = 3000
	for _, element := range []string{"\x0a\x00", "\x12\x02\x0a\x00", "\x12\x01k", "\x0a\x04\x3a\x00\x20\x01", "\x78\x00", "\x7b", "\x1a\x00"} {
		f.Add([]byte(strings.Repeat(element, many)))
	}
	for _, filters := range []string{strings.Repeat("\x2a\x01\x00", many), strings.Repeat("\x28\x00", many), protoField(5, strings.Repeat("\x00", 10*many))} {
		f.Add([]byte(protoField(1, filters)))
	}
	types, c := requestTypes(f), enterPipe(newConnectionTable(Options{}), "a")
	f.Fuzz(func(t *testing.T, encoded []byte) {
		for _, request := range types {
			decode := func() int {
				ctx, call := reserveForCall(withConnection(t.Context(), c))
				defer call.release()
				_ = meteredCodec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(encoded)}, newInbound(ctx, request.New().Interface()))
				return int(call.size())
			}
			allocs.Check(t, len(encoded), allocs.Limit{Fixed: decode() + memory.Allowance}, func() { decode() })
		}
	})
}

// FuzzJSONFootprint does the same for the decoders of /v3 and /v1. The input repeats its middle part.
func FuzzJSONFootprint(f *testing.F) {
	for _, s := range [][3]string{
		{`{"compare":[`, `{},`, `{}]}`}, {`{"success":[`, `{"request_range":{"limit":"1"}},`, `{}]}`},
		{`{"create_request":{"filters":[`, `0,`, `0]}}`}, {`{"peerURLs":[`, `"",`, `""]}`}, {`{`, `"a":0,`, `"b":0}`}, {`{"a":`, `[`, ``},
		{`{"key":"`, `YWFhYWFhYWFh`, `"}`}, {`{"key":"`, `YWFhYWF\/`, `"}`}, {`{"key":"`, `no base64`, `"}`}, {`{"lease":`, `11111111`, `}`}, {`{"`, `\"{{{\\`, `":1}`},
		{`{"then":[`, `{"key":"k","value":""},`, `{}]}`}, {`{"then":[`, `null,`, `{}]}`}, {`{"then":[{"value":"`, "\xff\xff\xff\xff", `"}]}`}, {`{"tokens":{"a":"`, `token`, `"}}`},
		{`{"ops":[`, `null,`, `{}]}`}, {`{"ops":[{"key":"`, "\xff\xff\xff\xff", `","value":""}]}`},
	} {
		f.Add(s[0], s[1], s[2], uint16(4000))
	}
	decoders := []func(io.Reader){func(r io.Reader) { _, _ = decodeTxn(r) }, func(r io.Reader) { _, _ = decodeBatch(r) }}
	for _, request := range []proto.Message{&pb.TxnRequest{}, &pb.PutRequest{}, &pb.WatchRequest{}, &pb.MemberAddRequest{}, &pb.AuthUserAddRequest{}} {
		decoders = append(decoders, func(r io.Reader) { _ = etcdJSON.NewDecoder(r).Decode(request.ProtoReflect().New().Interface()) })
	}
	f.Fuzz(func(t *testing.T, start, middle, end string, times uint16) {
		text := []byte(start + strings.Repeat(middle, min(int(times), 128<<10/(len(middle)+1))) + end)
		var whole, split footprint.JSON
		whole.Scan(text)
		for part := range slices.Chunk(text, 1+int(times%7)) {
			split.Scan(part)
		}
		if whole != split {
			t.Fatalf("%+v at once, and %+v in parts", whole, split)
		} else if whole.Excessive() {
			return
		}
		for _, decode := range decoders {
			allocs.Check(t, len(text), allocs.Limit{Fixed: int(whole.Bytes) + memory.Allowance}, func() { decode(bytes.NewReader(text)) })
		}
	})
}

func FuzzHeaderFootprint(f *testing.F) {
	var distinct strings.Builder
	for i := range 7200 {
		fmt.Fprintf(&distinct, "%x:\n", i)
	}
	for _, header := range []string{distinct.String(), strings.Repeat("a:\n", 20_000), "a: " + strings.Repeat("v", 60_000) + "\n",
		"Transfer-Encoding: chunked\nTrailer: " + strings.ReplaceAll(distinct.String(), ":\n", ",") + "\n"} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		text := []byte("POST / HTTP/1.1\n" + header + "\n")
		allocs.Check(t, len(text), allocs.Limit{Fixed: footprint.HeaderText(text) + connectionBytes}, func() { _, _ = http.ReadRequest(bufio.NewReader(bytes.NewReader(text))) })
	})
}

func TestLargestValidRequestsAreNotExcessive(t *testing.T) {
	key := make([]byte, 12)
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, RangeEnd: key, Limit: 1, Revision: 1, SortOrder: 1, KeysOnly: true}}}
	reads := slices.Repeat([]*pb.RequestOp{read}, kv.TxnOpsCeiling)
	wide := &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{Key: key, Result: 1, Target: 1}}, kv.TxnOpsCeiling), Success: reads, Failure: reads}
	deep := &pb.TxnRequest{Success: reads[:1]}
	for range kv.MaxTxnOps {
		deep = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: deep}}}}
	}
	for _, txn := range []*pb.TxnRequest{wide, deep} {
		encoded, err := proto.Marshal(txn)
		must(t, err)
		text, err := etcdJSON.Marshal(txn)
		must(t, err)
		var asJSON footprint.JSON
		asJSON.Scan(text)
		if size := footprint.Proto(encoded, txn.ProtoReflect().Descriptor(), footprint.MaxBytes); size.Excessive() || asJSON.Excessive() {
			t.Errorf("%+v as protobuf, and %+v as JSON", size, asJSON.Size)
		}
	}
}

func TestLongValuesAreEncodedAsByPackageJSON(t *testing.T) {
	for _, unit := range []string{"", "a😀€", "\x00<\"\u2028", "\xffab\x00"} {
		value := bytes.Repeat([]byte(unit), textPart+1)
		fields := map[string]any{"create": 1, "key": "k", "lease": "-1f", "mod": 2, "version": 3}
		if utf8.Valid(value) {
			fields["value"] = string(value)
		} else {
			fields["value64"] = value
		}
		want, err := json.Marshal(fields)
		must(t, err)
		var got bytes.Buffer
		out := v1Writer{to: &got}
		out.pair(&kv.KV{Key: []byte("k"), Value: value, Lease: -31, Create: 1, Mod: 2, Version: 3}, false)
		must(t, out.flush())
		if !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%q: got %.200s", unit, &got)
		}
	}
}

// BenchmarkMetering measures all the accounting of a small request, with its decoding, and the decoding alone.
func BenchmarkMetering(b *testing.B) {
	key := []byte("/registry/pods/default/web")
	for name, request := range map[string]proto.Message{"put": &pb.PutRequest{Key: key, Value: make([]byte, 200)}, "get": &pb.RangeRequest{Key: key}} {
		encoded, err := proto.Marshal(request)
		must(b, err)
		data, codec, a := mem.BufferSlice{mem.SliceBuffer(encoded)}, newMeteredCodec(), newAdmission(newConnectionTable(Options{}))
		c, call := enterPipe(a.table, "a"), &tap.Info{Header: metadata.Pairs(":authority", "localhost", "content-type", "application/grpc", "user-agent", "grpc-go")}
		a.unary[call.FullMethodName] = true
		c.useHTTP2()
		c.streams.received(make([]byte, clientPrefaceSize))
		frames := [][]byte{{0, 0, 1, frameHeaders, 4, 0, 0, 0, 1}, {0}, {0, 0, byte(len(encoded)), frameData, 1, 0, 0, 0, 1}, encoded}
		connected := withConnection(b.Context(), c)
		b.Run(name+"/plain", func(b *testing.B) {
			for b.Loop() {
				err = codec.CodecV2.Unmarshal(data, request)
			}
			must(b, err)
		})
		b.Run(name+"/metered", func(b *testing.B) {
			for b.Loop() {
				for _, part := range frames {
					c.streams.received(part)
				}
				ctx, _ := a.admitStream(connected, call)
				ctx, held := reserveForCall(ctx)
				err = a.upload(ctx, func(v any) error { return codec.Unmarshal(data, v) }, request)
				held.release()
				c.streams.closeStream(1)
				c.streams.newest = 0
			}
			must(b, err)
		})
	}
}
