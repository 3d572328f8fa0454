package client

import (
	"context"
	"encoding/base64"
	"errors"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/kv"
)

// KeyHistory is the versions of a key that the cluster retains, or one page of them.
type KeyHistory struct {
	Key []byte
	// Versions are the puts and deletes, newest first. The oldest may be from before CompleteFrom, if
	// the key still had that value then. A version from before protocol version 9 has no Writer.
	Versions []kv.Event
	// Revision is the one at which the history was read. It is the same on all pages.
	Revision int64
	// CompleteFrom is the revision from which on the pages have every version. It is 1 if nothing was compacted.
	// A compaction between two pages can raise it, so that of the last page counts.
	CompleteFrom int64
	// Restored is the revision to which the keyspace jumped at its last restore, or at its last recovery
	// that may have lost writes. Versions from before it may be missing. It is 0 if there was none.
	Restored int64
	// Cursor leads to the next page. It is empty on the last.
	Cursor string
}

// Errors within the Error of a read of a key's history.
var (
	ErrHistoryCursor   = errors.New("the cursor does not belong to this key's history")
	ErrHistoryReplaced = errors.New("the keyspace was restored, recovered or deleted while the history was being read")
)

var (
	errHistoryCursor   = Refuse("pass the cursor of the page before, or none", "%w", ErrHistoryCursor)
	errHistoryReplaced = Refuse("read the history again from its first page", "%w", ErrHistoryReplaced)
)

// KeyHistory reads one page of a key's history, of about 256 KiB. Pass an empty cursor for the first, and then
// the Cursor of each page. It needs protocol version 9, and the permission to read the key.
func (c *Client) KeyHistory(ctx context.Context, key []byte, cursor string) (KeyHistory, error) {
	at, ok := decodeHistoryPosition(cursor)
	if !ok {
		return KeyHistory{}, errHistoryCursor
	}
	page, err := at.read(ctx, key, c.readVersions)
	if errors.Is(err, kv.CodeFutureRevision) { // the quorum has every version that an earlier page has named
		return KeyHistory{}, errHistoryCursor
	}
	return page, explainHistory(err)
}

// KeyHistory is [Client.KeyHistory] on the key's shard. Its cursors stay valid when the shard splits.
func (t *Table) KeyHistory(ctx context.Context, key []byte, cursor string) (KeyHistory, error) {
	page, err := t.route(key).KeyHistory(ctx, key, cursor)
	return page, t.explain(ctx, err)
}

// KeyHistoryVerified reads a key's whole history with the guarantees of GetVerified. With o.Receipt, a third party
// can check that no version from CompleteFrom to Revision is missing. For a table, use the client that [Table.Route] returns.
func (c *Client) KeyHistoryVerified(ctx context.Context, key []byte, o VerifyOptions) (KeyHistory, Verification, error) {
	c.awaitOwnTransactions(ctx, kv.Key(key), o.AllowLag)
	r := c.newVerifiedRead(kv.Machine{}, o)
	r.paged = true
	history, err := versionReader(r.versions).all(ctx, key)
	if err == nil && o.Receipt {
		r.report.Receipt, err = r.pagedReceipt(ctx, kv.Versions{Key: key})
	}
	if err != nil {
		return KeyHistory{}, r.report, explainHistory(err)
	}
	return history, r.report, nil
}

// explainHistory names the only reason for which replicas call a read malformed that the client has checked.
func explainHistory(err error) error {
	if errors.Is(err, kv.CodeMalformed) {
		return &Error{Outcome: OutcomeNotDone, Err: err, Cause: "the history of a key needs protocol version 9",
			Next: "ask the operators to run `tagma upgrade`; if they just have, try again"}
	}
	return err
}

func (c *Client) readVersions(ctx context.Context, op kv.Versions) (kv.VersionsReply, int64, error) {
	return execute[kv.VersionsReply](c.soon(ctx), c, op)
}

// versions is page for a key's history.
func (r *verifiedRead) versions(ctx context.Context, op kv.Versions) (kv.VersionsReply, int64, error) {
	if r.pages > 0 && !r.report.Proven {
		return r.origin.readVersions(ctx, op)
	}
	return pageOf[kv.VersionsReply](r.readInShard(ctx, op, kv.Key(op.Key)))
}

// versionReader reads one page of versions, and returns the keyspace's revision.
type versionReader func(context.Context, kv.Versions) (kv.VersionsReply, int64, error)

// all makes the reads that the receipt of a history records.
func (read versionReader) all(ctx context.Context, key []byte) (KeyHistory, error) {
	var at historyPosition
	var versions []kv.Event
	for {
		page, err := at.read(ctx, key, read)
		if err != nil {
			return KeyHistory{}, err
		}
		versions = append(versions, page.Versions...)
		if page.Cursor == "" {
			page.Versions = versions
			return page, nil
		}
	}
}

// historyPosition is what the pages of a history have said so far. The zero value precedes the first.
type historyPosition struct {
	next                             kv.Position
	revision, completeFrom, restored int64
}

// read reads the next page, and moves past it.
func (p *historyPosition) read(ctx context.Context, key []byte, read versionReader) (KeyHistory, error) {
	reply, revision, err := read(ctx, kv.Versions{Key: key, From: p.next})
	switch {
	case err != nil:
		return KeyHistory{}, err
	case p.next == kv.Position{}:
		p.revision, p.completeFrom, p.restored = revision, reply.CompleteFrom, reply.Generation
	case reply.Generation != p.restored:
		return KeyHistory{}, errHistoryReplaced
	default: // a compaction that has overtaken the pages cannot take back the versions that they have
		p.completeFrom = max(p.completeFrom, min(reply.CompleteFrom, p.next.Revision+1))
	}
	p.next = reply.Next
	return KeyHistory{Key: key, Versions: reply.Events, Revision: p.revision, CompleteFrom: p.completeFrom, Restored: p.restored, Cursor: p.cursor()}, nil
}

// historyCursorBytes is the length of a cursor before it is encoded in base64.
const historyCursorBytes = 4*8 + 4

func (p *historyPosition) cursor() string {
	if p.next == (kv.Position{}) {
		return ""
	}
	var w wire.Writer
	w.U32(p.next.Sub)
	for _, n := range [...]int64{p.next.Revision, p.revision, p.completeFrom, p.restored} {
		w.I64(n)
	}
	return base64.RawURLEncoding.EncodeToString(w.B)
}

func decodeHistoryPosition(cursor string) (p historyPosition, ok bool) {
	if len(cursor) != base64.RawURLEncoding.EncodedLen(historyCursorBytes) {
		return p, cursor == ""
	}
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	r := wire.NewReader(raw)
	p.next.Sub, p.next.Revision, p.revision, p.completeFrom, p.restored = r.U32(), r.I64(), r.I64(), r.I64(), r.I64()
	return p, err == nil && r.Done() == nil && 0 < p.next.Revision && p.next.Revision <= p.revision
}
