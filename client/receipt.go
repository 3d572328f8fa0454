package client

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/clusterdir"
	"github.com/tagma-db/tagma/internal/codec"
	"github.com/tagma-db/tagma/internal/control"
	"github.com/tagma-db/tagma/internal/directory"
	"github.com/tagma-db/tagma/internal/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// MaxReceipt bounds a receipt, in bytes.
const MaxReceipt = 32 << 20

// ErrInvalidReceipt is within the Error of a receipt that does not prove what it states.
var ErrInvalidReceipt = errors.New("the receipt is invalid")

// Receipt is what a valid receipt proves: at Time, the read had this result.
type Receipt struct {
	Cluster  string // hexadecimal identity of the genesis
	Keyspace string
	Revision int64     // of the keyspace at the checkpoint
	Time     time.Time // of the checkpoint
	Group    uint64    // that certified it
	Epoch    uint64    // of that group

	Range *kv.Range // nil for a receipt from ReadVerified
	Reply kv.RangeReply

	Call   machine.Call // of ReadVerified, as the receipt's author chose it
	Result []byte
}

// InTable reports whether the keyspace is named like a part of a table. The receipt does
// not prove that the table routes the keys there, so it cannot show that the table lacks one.
func (r *Receipt) InTable() bool { return strings.Contains(r.Keyspace, tableIndexSuffix+"/") }

// VerifyReceipt checks a receipt offline, trusting only the genesis. m is the cluster's
// machine, or nil for the key-value store. The caller must check that the returned read
// is the one that it cares about, and recent enough.
func VerifyReceipt(g *Genesis, text []byte, m machine.Reader) (*Receipt, error) {
	genesis, err := clusterdir.FirstDirectory(g, nil)
	if err != nil {
		return nil, err
	}
	if m == nil {
		m = kv.Machine{}
	}
	r, err := checkReceipt(genesis, text, m)
	if err != nil {
		return nil, Refuse("do not rely on it; check that the genesis is the right one, or ask for another copy", "%w: %v", ErrInvalidReceipt, err)
	}
	return r, nil
}

func checkReceipt(genesis *directory.Copy, text []byte, m machine.Reader) (*Receipt, error) {
	var file receiptEnvelope
	var evidence proof.Receipt
	if len(text) > MaxReceipt {
		return nil, fmt.Errorf("it exceeds %d MiB", MaxReceipt>>20)
	}
	switch err := json.Unmarshal(text, &file); {
	case err != nil:
		return nil, fmt.Errorf("it is not a receipt in JSON: %w", err)
	case file.Format != receiptFormat:
		return nil, fmt.Errorf("its format is %.40q, not %q", file.Format, receiptFormat)
	case file.Cluster != hex.EncodeToString(genesis.Epoch.Config.Cluster[:]):
		return nil, errors.New("it is from a cluster with another genesis")
	case codec.Decode(file.Proof, &evidence) != nil:
		return nil, errors.New("its proof is malformed")
	}
	r, err := replayReceipt(genesis, &evidence, m)
	if err != nil {
		return nil, err
	}
	want, err := r.document(file.Proof)
	if err != nil {
		return nil, err
	}
	return r, sameDocument(text, want)
}

// replayReceipt derives what a receipt proves from its evidence alone.
func replayReceipt(genesis *directory.Copy, e *proof.Receipt, m machine.Reader) (r *Receipt, err error) {
	r = &Receipt{Cluster: hex.EncodeToString(genesis.Epoch.Config.Cluster[:]), Keyspace: string(e.Query.Keyspace)}
	var cfg *pbft.Config
	used := 0
	defer func() {
		if err == nil && used < len(e.Pages) {
			err = errors.New("it has a page that the read does not use")
		}
	}()
	next := func(op []byte) (read proof.Read, err error) {
		if used == len(e.Pages) {
			return read, errors.New("a page is missing")
		}
		page, q := &e.Pages[used], e.Query
		if q.Op = op; page.Lineage != nil {
			if cfg, err = page.Lineage.Config(genesis, auth.Ed25519{}); err != nil {
				return read, err
			}
		}
		read, err = page.Proof.Verify(cfg, auth.Ed25519{}, m, &q)
		if used++; used == 1 {
			r.Revision, r.Time, r.Group, r.Epoch = int64(read.Version), time.UnixMilli(read.Time).UTC(), cfg.Group, page.Proof.Certificate.Epoch
		}
		return read, err
	}
	if !e.Paged {
		read, err := next(e.Query.Op)
		r.Call, r.Result = e.Query.Call(0), read.Result
		return r, err
	}
	decoded, err := kv.DecodeOp(e.Query.Op)
	op, ok := decoded.(kv.Range)
	if r.Range = &op; err != nil || !ok {
		return nil, errors.New("its operation is not a range")
	}
	if q := e.Query; q.Principal != [32]byte{} || q.Limits != (machine.Limits{}) || q.Delegate {
		return nil, errors.New("its range names a reader or limits")
	}
	read := func(_ context.Context, op kv.Range, _, _ bool) (kv.RangeReply, int64, error) {
		return pageOf(next(op.Encode()))
	}
	return r, pageReader(read).pages(context.Background(), op, 0, func(page kv.RangeReply, _ int64) error {
		r.Reply.KVs, r.Reply.Count, r.Reply.More = append(r.Reply.KVs, page.KVs...), r.Reply.Count+page.Count, page.More
		return nil
	})
}

// signers names the epoch that has certified a page.
type signers struct {
	known        bool
	group, epoch uint64
}

// receiptWriter collects the evidence of a read.
type receiptWriter struct {
	evidence proof.Receipt
	signers  signers // of the last page
}

var errReceiptTooLarge = notDone(fmt.Sprintf("the receipt would exceed %d MiB", MaxReceipt>>20), "read a smaller range")

func (w *receiptWriter) add(q *control.Query, group uint64, page proof.Page) {
	w.evidence.Query, w.evidence.Pages = *q, append(w.evidence.Pages, page)
	w.signers = signers{true, group, page.Proof.Certificate.Epoch}
}

// encode returns the receipt. Its statements come from verifying it as a third party would.
func (w *receiptWriter) encode(g *Genesis, m machine.Reader, op []byte, paged bool) ([]byte, error) {
	e := &w.evidence
	if e.Query.Op, e.Paged = op, paged; paged { // a range does not depend on who reads it
		e.Query = control.Query{Keyspace: e.Query.Keyspace, Op: op, Receipt: true}
	}
	genesis, err := clusterdir.FirstDirectory(g, nil)
	if err != nil {
		return nil, err
	}
	r, err := replayReceipt(genesis, e, m)
	if err != nil {
		return nil, err
	}
	if r.Range != nil && r.Reply.Count == 0 && shardName.MatchString(r.Keyspace) {
		return nil, tableError(ErrTableArgument, "use a verified read without a receipt", "nothing was found, and a receipt cannot prove absence from a table")
	}
	text, err := r.document(codec.Encode(e))
	if len(text) > MaxReceipt {
		return nil, errReceiptTooLarge
	}
	return text, err
}

// lineage fetches from one member what leads from the genesis to a verified certificate.
func (c *Client) lineage(ctx context.Context, from *peer, group uint64, x *directory.Certificate) (*proof.Lineage, error) {
	genesis, err := clusterdir.FirstDirectory(c.genesis, nil)
	if err != nil {
		return nil, err
	}
	l, root := &proof.Lineage{Group: group}, c.Closings()
	if group == 0 {
		l.Closings.List = root
	} else if genesis.Group(group) == nil {
		m, _ := c.exchange(ctx, from.Link, 0, &control.GetRoute{Epoch: uint64(len(root)), Keyspace: c.keyspace})
		if route, ok := m.(*control.Route); ok {
			l.Origin.Closings.List, l.Origin.Certificate = slices.Concat(root, route.Closings.List), route.Certificate
			l.Origin.Rows = slices.DeleteFunc(route.Rows, func(p directory.Proof) bool { return p.Row.Key != directory.GroupRow(group) })
		}
	}
	for {
		cfg, err := l.Config(genesis, auth.Ed25519{})
		if err != nil {
			return nil, err
		}
		if cfg.Epoch >= x.Epoch {
			l.Closings.List = l.Closings.List[:x.Epoch]
			_, err := x.Verify(cfg, auth.Ed25519{})
			return l, err
		}
		m, _ := c.exchange(ctx, from.Link, group, &control.GetCheckpoint{Epoch: cfg.Epoch})
		more, ok := m.(*control.Checkpoint)
		if !ok || len(more.Closings.List) == 0 {
			return nil, proof.ErrLineage
		}
		l.Closings.List = slices.Concat(l.Closings.List, more.Closings.List)
	}
}
