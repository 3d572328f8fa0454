package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// ReceiptTable is the table of which a Receipt proves the contents: its keys belong to no
// other shard, so one that the receipt lacks is absent from the table.
type ReceiptTable struct {
	Keyspace string // to which the table belongs
	Name     string
	ID       string    // see Table.ID
	Shard    string    // see TableShard.Place
	Time     time.Time // at which the name stood for this ID
}

// tableEvidence is the proof in the receipt of a table.
type tableEvidence struct {
	descriptor proof.Receipt
	keys       proof.Receipt
	keyspaces  [][]byte // of each page of keys; they differ if the shard has split during the read
}

// Code implements codec.Value.
func (e *tableEvidence) Code(c *codec.Coder) {
	e.descriptor.Code(c)
	e.keys.Code(c)
	codec.List(c, &e.keyspaces, 1<<16, func(name *[]byte, c *codec.Coder) { c.Bytes(name, message.MaxKeyspace) })
	c.Require(e.keys.Paged && len(e.keyspaces) == len(e.keys.Pages) && len(e.keyspaces) > 0 && bytes.Equal(e.keyspaces[0], e.keys.Query.Keyspace))
}

// replay derives what the evidence proves. Anybody who may write below a table's name can give
// a keyspace a header, so only the descriptor says which shards are the table's.
func (e *tableEvidence) replay(trusted *proof.Trust) (*Receipt, error) {
	home, err := replayReceipt(trusted, &e.descriptor, kv.Machine{}, nil)
	if err != nil {
		return nil, fmt.Errorf("the proof of its table's descriptor: %w", err)
	}
	table, err := provenTable(home)
	if err != nil {
		return nil, err
	}
	shards := shardProofs{keyspaces: e.keyspaces}
	r, err := replayReceipt(trusted, &e.keys, &shards, &shards)
	if err == nil {
		err = shards.check(&table, r.keys())
	}
	if err != nil {
		return nil, err
	}
	path := strings.TrimSuffix(table.Home, "/")
	at := strings.LastIndexByte(path, '/')
	r.Table = &ReceiptTable{strings.TrimSuffix(path[:at], catalog.IndexSuffix), path[at+1:], table.ID, shards.headers[0].String(), home.Time}
	r.Warnings = append(r.Warnings, slices.DeleteFunc(home.Warnings, func(w string) bool { return slices.Contains(r.Warnings, w) })...)
	return r, nil
}

// provenTable returns the table whose present descriptor a receipt proves.
func provenTable(r *Receipt) (shard.Table, error) {
	if home, ok := shard.HomeOf(r.Keyspace); !ok || home != r.Keyspace {
		return shard.Table{}, errors.New("its descriptor is not from a table's keyspace")
	}
	if r.Range == nil || !bytes.Equal(r.Range.Encode(), kv.Range{Interval: descriptorKey}.Encode()) || len(r.Reply.KVs) == 0 {
		return shard.Table{}, errors.New("it does not prove the table's present descriptor")
	}
	d, ok := decodeDescriptor(r.Reply.KVs[0].Value)
	if !ok {
		return shard.Table{}, errors.New("its table's descriptor is invalid, or from a newer release")
	}
	return d.table(r.Keyspace), nil
}

// shardProofs is the store for the pages of a table's receipt. It notes the header that each page proves.
type shardProofs struct {
	kv.Machine
	keyspaces [][]byte       // by page
	headers   []shard.Header // by page; the zero value where there is none
}

// Read implements machine.Reader.
func (s *shardProofs) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	result, version, ok = s.Machine.Read(rows, call)
	call.Op = kv.GetShard{}.Encode() // the page has read the same rows
	answer, _, _ := s.Machine.Read(rows, call)
	reply, _, _ := replyOf[kv.ShardReply](decodeAnswer(answer))
	h, _ := shard.Decode(reply.Header)
	s.headers = append(s.headers, h)
	return result, version, ok
}

// check requires that every page is from a shard of the table that holds all the keys.
func (s *shardProofs) check(table *shard.Table, keys kv.Interval) error {
	if !table.InOneRoute(keys.Key, keys.End) {
		return errors.New("its range spans several routes of the table")
	}
	for i, h := range s.headers {
		switch {
		case h.Table != *table:
			return errors.New("its shard does not belong to the table that the descriptor describes")
		case !h.Holds(keys.Key):
			return errors.New("its shard does not hold the keys")
		case i > 0 && !h.Within(s.headers[i-1].Place):
			return errors.New("a page is not from the shard of the page before, or from a descendant")
		}
	}
	for _, name := range s.keyspaces { // a copy of a shard under another name has its header too
		if home, ok := shard.HomeOf(string(name)); !ok || home != table.Home {
			return errors.New("its keyspace is not named as a shard of the table")
		}
	}
	return nil
}

// tableReceipt adds the proof of the descriptor to the pages that r has read from a table.
func (r *verifiedRead) tableReceipt(ctx context.Context, t *Table, op kv.Op) ([]byte, error) {
	home, want := t.home.actingAs(r.c.as).newVerifiedRead(kv.Machine{}, r.given), kv.Range{Interval: descriptorKey}
	home.paged = true
	var d descriptor
	err := pageReader(home.page).pages(ctx, want, 0, func(page kv.RangeReply, _ int64) error {
		if len(page.KVs) > 0 {
			d, _ = decodeDescriptor(page.KVs[0].Value)
		}
		return nil
	})
	if err != nil {
		return nil, err
	} else if d.ID != t.layout.ID {
		return nil, t.deleted()
	}
	e := tableEvidence{*home.receipt.finish(want.Encode(), true), *r.receipt.finish(op.Encode(), true), r.receipt.keyspaces}
	trusted, err := ReceiptOptions{}.trust(r.c.Genesis())
	if err != nil {
		return nil, err
	}
	proven, err := e.replay(trusted)
	if err != nil {
		return nil, err
	}
	return proven.file(codec.Encode(&e))
}

// provePointer learns the children of a shard that the replicas say has split, without a quorum.
func (r *verifiedRead) provePointer(ctx context.Context) bool {
	o := VerifyOptions{ProofOnly: true, AllowLag: true}
	if !r.mayFallBack() {
		o.AwaitCheckpoint = r.c.conn.Router.Timeout
	}
	pointer := r.c.Keyspace(string(r.c.conn.Name)).actingAs(r.c.as)
	header := pointer.newVerifiedRead(kv.Machine{}, o)
	header.paged = true
	read, err := header.read(ctx, pointer.envelope(kv.GetShard{}).Encode())
	if errors.Is(err, kv.CodeMalformed) { // replicas of v0.8 prove a header only without a user
		read, err = header.read(ctx, kv.GetShard{}.Encode())
	}
	if err != nil {
		return false
	}
	reply, _, _ := replyOf[kv.ShardReply](decodeAnswer(read.Result))
	return r.c.part.node.learn(reply.Header)
}
