package client

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

var receiptDescriptor = descriptor{growingFormat, "abcdefghijkl", TableLayout{2, "/", 1}}

func TestReceiptNeedsThePresentDescriptor(t *testing.T) {
	raw, err := json.Marshal(receiptDescriptor)
	if err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*Receipt){
		"":                      func(*Receipt) {},
		"not from a table's":    func(r *Receipt) { r.Keyspace = "default" },
		"from a table's":        func(r *Receipt) { r.Keyspace += "abcdefghijkl-0" },
		"not prove":             func(r *Receipt) { r.Range = nil },
		"prove the table's":     func(r *Receipt) { r.Range.Key = []byte("creating/abcdefghijkl") },
		"present":               func(r *Receipt) { r.Range.Revision = 2 },
		"present descriptor":    func(r *Receipt) { r.Reply.KVs = nil },
		"descriptor is invalid": func(r *Receipt) { r.Reply.KVs[0].Value = []byte("{}") },
	} {
		r := &Receipt{Keyspace: homeOfT, Range: &kv.Range{Interval: descriptorKey}, Reply: kv.RangeReply{KVs: []kv.KV{{Value: raw}}}}
		change(r)
		if _, err := provenTable(r); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestReceiptNeedsTheShardOfTheKey(t *testing.T) {
	table, keys := receiptDescriptor.table(homeOfT), kv.Prefix([]byte("a/"))
	root := shard.Header{Table: table, Place: shard.Place{Root: table.Locate(keys.Key).Root}}
	child, sibling, forged := root.Half(root.Side(keys.Key)), root.Half(1-root.Side(keys.Key)), root
	forged.Roots, forged.Root = 1, 0
	for _, x := range []struct {
		keys    kv.Interval
		headers []shard.Header
		want    string
	}{
		{keys, []shard.Header{root, root, child}, ""},
		{allKeys, []shard.Header{root}, "several routes"},
		{keys, []shard.Header{forged}, "does not belong"},
		{keys, []shard.Header{root, {}}, "does not belong"},
		{keys, []shard.Header{sibling}, "does not hold"},
		{keys, []shard.Header{child, root}, "descendant"},
	} {
		s := shardProofs{headers: x.headers}
		if err := s.check(&table, x.keys); (err == nil) != (x.want == "") || err != nil && !strings.Contains(err.Error(), x.want) {
			t.Errorf("%+v: got %v, want %q", x.headers, err, x.want)
		}
	}
}

func TestReceiptNeedsAKeyspaceOfTheTable(t *testing.T) {
	table, keys := receiptDescriptor.table(homeOfT), kv.Prefix([]byte("a/"))
	root := shard.Header{Table: table, Place: shard.Place{Root: table.Locate(keys.Key).Root}}
	own := table.RootNames()[root.Root]
	for name, valid := range map[string]bool{own: true, table.ChildName(root.Child(0), 0): true, "copy": false, "other" + own: false, homeOfT + "copy": false} {
		s := shardProofs{keyspaces: [][]byte{[]byte(own), []byte(name)}, headers: []shard.Header{root, root}}
		if err := s.check(&table, keys); (err == nil) != valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzTableEvidence(f *testing.F) {
	f.Add([]byte{})
	f.Add(make([]byte, 200))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _ = codec.Decode(b, new(tableEvidence)) })
		var e tableEvidence
		if codec.Decode(raw, &e) == nil && string(codec.Encode(&e)) != string(raw) {
			t.Errorf("%x changes when it is encoded", raw)
		}
	})
}
