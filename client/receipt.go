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

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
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

	Range *kv.Range // nil for a receipt from ReadVerified or KeyHistoryVerified
	Reply kv.RangeReply
	// Writers has the writer of each of Reply.KVs, or nil for a version from before protocol version 9.
	Writers []*kv.Writer

	History *KeyHistory // nil unless the receipt is from KeyHistoryVerified

	Table *ReceiptTable // nil unless Range or History was read from a table that grows

	Call   machine.Call // of ReadVerified, as the receipt's author chose it
	Result []byte

	// DirectoryVersion is that in which group 0 has certified Group as the keyspace's owner.
	// It is 0 if only the genesis says so, or nothing does.
	DirectoryVersion uint64
	// Warnings name the keys that could have forged the receipt, beyond a quorum of a
	// membership as strong as the one that signed it.
	Warnings []string
}

// warn records what one page relies on.
func (r *Receipt) warn(b proof.Basis) {
	add := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(r.Warnings, text) {
			r.Warnings = append(r.Warnings, text)
		}
	}
	if !b.Owner {
		add("it does not prove that group %d ever owned the keyspace, so a quorum of that group could have forged it; ask for a receipt made by a newer release", b.Signer.Group)
	}
	const remedy = "unless those keys are known to be safe, verify a new receipt against a later trust anchor"
	switch w, size := b.Weakest, b.Weakest.Size(); {
	case size.F() == 0:
		add("it relies on epoch %d of group %d, which tolerated no faulty node: %d of %d keys could have forged it; %s", w.Epoch, w.Group, size.Quorum(), size, remedy)
	case size.F() < b.Signer.Size().F():
		add("it relies on epoch %d of group %d, which tolerated fewer faulty nodes (%d) than the signing epoch (%d): %d of %d keys could have forged it; %s",
			w.Epoch, w.Group, size.F(), b.Signer.Size().F(), size.Quorum(), size, remedy)
	}
}

// InTable reports whether the keyspace is named like a part of a table. Unless Table
// is set, the receipt does not prove that the table routes the keys there, so it cannot show
// that the table lacks one.
func (r *Receipt) InTable() bool { return strings.Contains(r.Keyspace, catalog.IndexSuffix+"/") }

// ReceiptOptions are the settings of [VerifyReceiptWith].
type ReceiptOptions struct {
	// Machine is the cluster's state machine, or nil for the key-value store.
	Machine machine.Reader
	// Anchor, if not nil, makes a receipt invalid that relies on an earlier membership or
	// owner, or that does not prove its group's ownership.
	Anchor *TrustAnchor
	// Epochs is the membership history that the verifier knows, as from [ControlPlane.Closings]. A receipt
	// that contradicts it is invalid. Unlike with Anchor, a receipt from a past epoch is valid.
	Epochs []*message.Closing
}

// VerifyReceipt checks a receipt offline, trusting only the genesis. m is the cluster's
// machine, or nil for the key-value store. The caller must check that the returned read
// is the one that it cares about and recent enough, and should look at its Warnings.
func VerifyReceipt(g *Genesis, text []byte, m machine.Reader) (*Receipt, error) {
	return VerifyReceiptWith(g, text, ReceiptOptions{Machine: m})
}

// VerifyReceiptWith is [VerifyReceipt] for a verifier that knows more than the genesis.
func VerifyReceiptWith(g *Genesis, text []byte, o ReceiptOptions) (*Receipt, error) {
	trusted, err := o.trust(g)
	if err != nil {
		return nil, err
	}
	if o.Machine == nil {
		o.Machine = kv.Machine{}
	}
	r, err := checkReceipt(trusted, text, o.Machine)
	if err != nil {
		next := "do not rely on it; check that the genesis is the right one, or ask for another copy"
		if errors.Is(err, proof.ErrBeforeAnchor) {
			next = "ask for a new receipt, or use the trust anchor of the receipt's time"
		}
		return nil, Refuse(next, "%w: %v", ErrInvalidReceipt, err)
	}
	return r, nil
}

func (o ReceiptOptions) trust(g *Genesis) (*proof.Trust, error) {
	genesis, err := files.FirstDirectory(g, nil)
	if err != nil {
		return nil, err
	}
	// No release that omits the proof of ownership can read a genesis of protocol version 3.
	t := &proof.Trust{Genesis: genesis, History: genesis.Epoch.After(0, o.Epochs), NeedsOwner: protocol.Has(g.Protocol, protocol.OwnerProofs)}
	if o.Anchor != nil {
		t.Anchor, err = o.Anchor.open(g)
	}
	return t, err
}

func checkReceipt(trusted *proof.Trust, text []byte, m machine.Reader) (*Receipt, error) {
	var file receiptEnvelope
	if len(text) > MaxReceipt {
		return nil, fmt.Errorf("it exceeds %d MiB", MaxReceipt>>20)
	}
	switch err := json.Unmarshal(text, &file); {
	case err != nil:
		return nil, fmt.Errorf("it is not a receipt in JSON: %w", err)
	case file.Format != receiptFormat && file.Format != tableReceiptFormat:
		return nil, fmt.Errorf("its format is %.40q, not %q", file.Format, receiptFormat)
	case file.Cluster != hex.EncodeToString(trusted.Genesis.Epoch.Config.Cluster[:]):
		return nil, errors.New("it is from a cluster with another genesis")
	}
	r, err := file.replay(trusted, m)
	if err != nil {
		return nil, err
	}
	want, err := r.document(file.Proof)
	if err != nil {
		return nil, err
	}
	return r, sameDocument(text, want)
}

// replay decodes the evidence that the file's format calls for, and derives what it proves.
func (file *receiptEnvelope) replay(trusted *proof.Trust, m machine.Reader) (*Receipt, error) {
	var ofKeyspace proof.Receipt
	var ofTable tableEvidence
	switch {
	case file.Format == receiptFormat && codec.Decode(file.Proof, &ofKeyspace) == nil:
		return replayReceipt(trusted, &ofKeyspace, m, nil)
	case file.Format == tableReceiptFormat && codec.Decode(file.Proof, &ofTable) == nil:
		return ofTable.replay(trusted)
	}
	return nil, errors.New("its proof is malformed")
}

// replayReceipt derives what a receipt proves from its evidence alone. shards is nil unless the
// pages are from those of a table.
func replayReceipt(trusted *proof.Trust, e *proof.Receipt, m machine.Reader, shards *shardProofs) (r *Receipt, err error) {
	r = &Receipt{Cluster: hex.EncodeToString(trusted.Genesis.Epoch.Config.Cluster[:]), Keyspace: string(e.Query.Keyspace)}
	var chain *proof.Chain
	used := 0
	defer func() {
		if err == nil && used < len(e.Pages) {
			err = errors.New("it has a page that the read does not use")
		}
	}()
	next := func(m machine.Reader, op []byte) (read proof.Read, err error) {
		if used == len(e.Pages) {
			return read, errors.New("a page is missing")
		}
		page, q := &e.Pages[used], e.Query
		if shards != nil {
			q.Keyspace = shards.keyspaces[used]
		}
		if q.Op = op; page.Lineage != nil {
			if chain, err = page.Lineage.Open(trusted.Genesis, auth.Ed25519{}); err != nil {
				return read, err
			}
		}
		if read, err = page.Proof.Verify(chain.Config(), auth.Ed25519{}, m, &q); err != nil {
			return read, err
		}
		basis, err := chain.Judge(trusted, q.Keyspace, &page.Proof.Certificate, auth.Ed25519{})
		if err != nil {
			return read, err
		}
		if used++; used == 1 {
			r.Revision, r.Time = int64(read.Version), time.UnixMilli(read.Time).UTC()
			r.Group, r.Epoch, r.DirectoryVersion = basis.Signer.Group, basis.Signer.Epoch, basis.Version
		}
		r.warn(basis)
		return read, nil
	}
	if !e.Paged {
		read, err := next(m, e.Query.Op)
		r.Call, r.Result = e.Query.Call(0), read.Result
		r.Call.MachineVersion = read.MachineVersion
		return r, err
	}
	return r, pageReplay{verify: next, store: m, inShard: shards != nil}.fill(r, &e.Query)
}

// signers names the epoch that has certified a page.
type signers struct {
	known        bool
	group, epoch uint64
}

// receiptWriter collects the evidence of a read.
type receiptWriter struct {
	evidence  proof.Receipt
	keyspaces [][]byte // by page
	signers   signers  // of the last page
}

var errReceiptTooLarge = Refuse("read a smaller range", "the receipt would exceed %d MiB", MaxReceipt>>20)

var errReceiptReveals = Refuse("ask for a whole range with its values at one revision, and make it as narrow as you need",
	"a receipt would reveal keys or values that the result leaves out")

// readsMoreThanItReturns reports whether the store visits keys or values for an operation that its result lacks.
// A verifier repeats the read, so a receipt has them all.
func readsMoreThanItReturns(op kv.Op) bool {
	switch op := op.(type) {
	case kv.Range:
		filtered := op.MinMod != 0 || op.MaxMod != 0 || op.MinCreate != 0 || op.MaxCreate != 0
		return op.KeysOnly || op.CountOnly || op.Limit > 0 || filtered || op.Before != 0
	case kv.Txn:
		return len(op.Compares) > 0 || slices.ContainsFunc(op.Then, readsMoreThanItReturns)
	case kv.As:
		return readsMoreThanItReturns(op.Op)
	case kv.InShard:
		return readsMoreThanItReturns(op.Op)
	case kv.Scan:
		return readsMoreThanItReturns(op.Op)
	}
	return false
}

func (w *receiptWriter) add(q *control.Query, group uint64, page proof.Page) {
	w.evidence.Query, w.evidence.Pages = *q, append(w.evidence.Pages, page)
	w.keyspaces, w.signers = append(w.keyspaces, q.Keyspace), signers{true, group, page.Proof.Certificate.Epoch}
}

// finish returns the evidence for the operation whose pages were added.
func (w *receiptWriter) finish(op []byte, paged bool) *proof.Receipt {
	e := &w.evidence
	if e.Query.Op, e.Paged = op, paged; paged { // a range does not depend on who reads it
		e.Query = control.Query{Keyspace: w.keyspaces[0], Op: op, Receipt: true}
	}
	return e
}

// encode returns the receipt. Its statements come from verifying it as a third party would.
func (w *receiptWriter) encode(g *Genesis, m machine.Reader, op []byte, paged bool) ([]byte, error) {
	e := w.finish(op, paged)
	trusted, err := ReceiptOptions{}.trust(g)
	if err != nil {
		return nil, err
	}
	r, err := replayReceipt(trusted, e, m, nil)
	if err != nil {
		return nil, err
	}
	if home, ok := shard.HomeOf(r.Keyspace); ok && home != r.Keyspace && r.showsAbsence() {
		return nil, tableError(ErrTableArgument, "read it through a table that grows (see `tagma table upgrade`), or without a receipt",
			"nothing was found, and the receipt of one shard cannot prove absence from a table")
	}
	return r.file(codec.Encode(e))
}

// file is document for a receipt that must be within the limit.
func (r *Receipt) file(evidence []byte) ([]byte, error) {
	text, err := r.document(evidence)
	if len(text) > MaxReceipt {
		return nil, errReceiptTooLarge
	}
	return text, err
}

// fetchLineage fetches from one member what leads from the genesis to a verified certificate,
// and shows that its group owns the keyspace.
func fetchLineage(ctx context.Context, s *conn.Keyspace, from *conn.Peer, group uint64, x *directory.Certificate) (*proof.Lineage, error) {
	genesis, err := files.FirstDirectory(s.Router.Genesis(), nil)
	if err != nil {
		return nil, err
	}
	l, root := &proof.Lineage{Group: group}, s.Router.Closings()
	if group == 0 {
		l.Closings.List = root
	} else {
		m, _ := s.Exchange(ctx, from.Link, 0, &control.GetRoute{Epoch: uint64(len(root)), Keyspace: s.Name})
		route, ok := m.(*control.Route)
		if !ok {
			return nil, proof.ErrLineage
		}
		root = slices.Concat(root, route.Closings.List)
		l.Origin.Closings.List, l.Origin.Certificate = root[:min(uint64(len(root)), route.Certificate.Epoch)], route.Certificate
		l.Origin.Rows = slices.DeleteFunc(route.Rows, func(p directory.Proof) bool { return p.Row.Key != directory.GroupRow(group) })
	}
	for {
		chain, err := l.Open(genesis, auth.Ed25519{})
		if err != nil {
			return nil, err
		}
		cfg := chain.Config()
		if cfg.Epoch >= x.Epoch {
			l.Closings.List = l.Closings.List[:x.Epoch]
			_, err := chain.Judge(&proof.Trust{NeedsOwner: true}, s.Name, x, auth.Ed25519{})
			return l, err
		}
		m, _ := s.Exchange(ctx, from.Link, group, &control.GetCheckpoint{Epoch: cfg.Epoch})
		more, ok := m.(*control.Checkpoint)
		if !ok || len(more.Closings.List) == 0 {
			return nil, proof.ErrLineage
		}
		l.Closings.List = slices.Concat(l.Closings.List, more.Closings.List)
	}
}
