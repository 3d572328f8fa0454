package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

const (
	// maxPage ends a page once its items have so many bytes, before any filter.
	maxPage = 1 << 20
	// maxFetched ends a page too. An index may show a few bytes of each item, which is nevertheless read whole.
	maxFetched = 16 << 20

	// The rows that one call asks for. The later calls aim at the end of the page.
	firstRows = 256
	maxRows   = 8192

	// mergedReplies is about what the client keeps while it merges a page from several shards.
	mergedReplies = 2
)

// Range is a query or a scan from some position on.
type Range struct {
	Table      *Table
	View       schema.View
	Rows       kv.Interval // not a single key
	Descending bool
	Limit      int // of the items that are read, if it is not 0
	// Consistent allows no stale reads. It also reads entries again when an item has moved in the index, where otherwise that item is skipped.
	Consistent bool
	// KeysOnly says that the caller needs no attributes but View.KeyOf. The items of an exact index are then not read.
	KeysOnly bool
	// YieldChecked, unless it is nil, gets the items that need no decoding, in place of ReadPage's yield.
	// The view must show all attributes.
	YieldChecked func(attr.Checked) error
}

// Page says how far a Range was read.
type Page struct {
	Scanned int
	Size    int      // of the items as the view shows them
	Last    attr.Map // the key at which to go on, or nil if the Range has ended
}

// After narrows the range to the rows that follow a position.
func (r *Range) After(row []byte) {
	if r.Descending {
		r.Rows.End = row
	} else {
		r.Rows.Key = append(slices.Clip(row), 0)
	}
}

// pageReader reads one Page. Each item is as it was at some moment during the call, so a page is no snapshot.
type pageReader struct {
	Range
	store   *Store
	page    Page
	fetched int // bytes of items
	skipped int // rows that are no items
	retry   retries
	yield   func(attr.Map) error
	// spareKey is the map that page.Last was before, or nil. Reusing it saves an allocation for each checked item.
	spareKey attr.Map
}

// ReadPage yields the whole items of a range in order, until the page is full or memory is short.
func (s *Store) ReadPage(ctx context.Context, r Range, yield func(attr.Map) error) (Page, error) {
	if r.View.Index != nil && r.Rows.Empty() {
		return Page{}, s.checkIndex(ctx, r.Table, r.View.Index)
	}
	if err := r.Table.checkNotDeleted(ctx, r.Rows.Key, s.maxAge(r.Consistent)); err != nil {
		return Page{}, err
	}
	if r.View.Index != nil && !r.Table.Schema.IndexesVerified() {
		s.refreshSurvey(r.Table) // so that it shares the round trips of the read
	}
	p := pageReader{Range: r, store: s, retry: newRetries(), yield: yield}
	err := p.read(ctx)
	if apierr.LacksMemory(err) && p.page.Scanned > 0 { // the next page has the rest
		return p.page, nil
	}
	return p.page, err
}

// checkIndex fails if an index is no longer active or exact, or was affected by a recovery. Entries may then have been missing from an earlier read, or outdated.
// In the second case, Use repeats the read with the new schema.
// It asks a quorum even after a stale read, because an old schema can be older than the entries, which are in other shards.
func (s *Store) checkIndex(ctx context.Context, t *Table, index *schema.Index) error {
	now, err := s.reload(ctx, t.handle)
	if err != nil {
		return err
	}
	x := now.Schema.Index(index.Name)
	if x == nil || x.ID != index.ID || x.State != schema.Active || index.Exact && !x.Exact || x.Rebuilds != index.Rebuilds {
		return apierr.Invalid("The table does not have the specified index: %s", index.Name)
	}
	return s.checkGenerations(ctx, now, index.Name)
}

func (p *pageReader) read(ctx context.Context) error {
	held := memory.NewHold(ctx)
	defer held.Release()
	for !p.Rows.Empty() {
		reply, err := p.readRows(ctx, &held)
		if err != nil {
			return err
		}
		take := p.takeItems
		if p.View.Index != nil {
			take = p.takeEntries
		}
		switch all, err := take(ctx, reply.KVs); {
		case err != nil, p.full():
			return err
		case all && !reply.More:
			p.page.Last = nil
			return nil
		case !all, p.late():
			if err := p.retry.wait(ctx); err != nil {
				return err
			}
		}
	}
	p.page.Last = nil
	return nil
}

// readRows reads the next rows of the range, and sets held to their memory.
func (p *pageReader) readRows(ctx context.Context, held *memory.Hold) (kv.RangeReply, error) {
	sizes, rows, replies := &p.Table.sizes, p.wanted(), p.repliesAtOnce()
	least := 0
	if p.View.Index != nil {
		sizes = &p.Table.entries
	} else if replies > 1 { // the client keeps rows while it waits for other shards, so they cannot be dropped if they are longer than expected
		least = min(rows*attr.MaxItemSize, mergedReplies*kv.MaxPayload)
	}
	held.Release()
	leave, err := awaitRoom(ctx, held, func() int { return max(least, min(rows*(sizes.expected()+pairBytes), replies*kv.MaxPayload)) })
	if err != nil {
		return kv.RangeReply{}, err
	}
	reply, _, err := p.Table.rows.RangeStale(ctx, kv.Range{Interval: p.Rows, Limit: int64(rows), Descending: p.Descending, NoCount: true}, p.rowsAge())
	leave()
	if err != nil {
		return reply, err
	}
	sizes.noteLongest(reply.KVs)
	return reply, held.Set(sizeOf(reply.KVs) + len(reply.KVs)*pairBytes)
}

// repliesAtOnce returns how many replies the client holds for one call. It merges a scan of a table that is not ordered from all shards.
func (p *pageReader) repliesAtOnce() int {
	const shardsAtOnce = 16
	route, _, found := bytes.Cut(p.Rows.Key, []byte(schema.Separator))
	switch {
	case found && bytes.HasPrefix(p.Rows.End, route):
		return 1
	case p.Table.rows.ControlPlane().IsOrdered():
		return mergedReplies
	}
	return mergedReplies + min(len(p.Table.rows.Keyspaces()), shardsAtOnce)
}

// rowsAge returns how old the rows of the range may be. A state from before an index became active lacks entries
// of items that are of any age. So entries need a quorum until all such states are too old.
func (p *pageReader) rowsAge() time.Duration {
	maxAge := p.store.maxAge(p.Consistent)
	if p.View.Index != nil && time.Since(p.Table.firstSeen) <= maxAge {
		return 0
	}
	return maxAge
}

// full also ends a page that takes long, as one with an expensive filter can.
func (p *pageReader) full() bool {
	atLimit := p.Limit > 0 && p.page.Scanned >= p.Limit
	return atLimit || p.page.Size >= maxPage || p.fetched >= maxFetched || (p.page.Scanned > 0 && p.late())
}

func (p *pageReader) late() bool { return time.Now().After(p.retry.end) }

// wanted estimates how many rows will fill the page.
func (p *pageReader) wanted() int {
	rows := firstRows
	if p.page.Scanned > 0 {
		rows = min((maxPage-p.page.Size)/max(p.page.Size/p.page.Scanned, 1)+1, maxRows)
	}
	if p.Limit > 0 {
		rows = min(rows, p.Limit-p.page.Scanned)
	}
	return min(rows+p.skipped, maxRows) // so a run of skipped rows takes few calls
}

// takeItems adds rows to the page, and reports whether it has taken them all.
func (p *pageReader) takeItems(ctx context.Context, rows []kv.KV) (bool, error) {
	for _, pair := range rows {
		if more, err := p.take(ctx, pair, pair); !more || err != nil {
			return false, err
		}
	}
	return true, nil
}

// takeEntries is takeItems for the entries of an index. The check of the index must follow the read of the entries,
// but not that of their items, so it shares their round trip.
func (p *pageReader) takeEntries(ctx context.Context, entries []kv.KV) (bool, error) {
	p.store.Pause(BeforeItems)
	checked := make(chan error, 1)
	go func() { checked <- p.store.checkIndex(ctx, p.Table, p.View.Index) }()
	take := p.takeItemsOf
	if p.KeysOnly && p.View.Index.Exact {
		take = p.takeKeysOf
	}
	all, err := take(ctx, entries)
	if failed := <-checked; failed != nil && (err == nil || apierr.LacksMemory(err)) {
		p.page = Page{} // none of it may be returned
		return false, failed
	}
	return all, err
}

var errNoEntry = errors.New("it is not an entry of the index")

// takeKeysOf adds the keys that entries have. An entry changes in its item's transaction, so it is as recent as the item.
func (p *pageReader) takeKeysOf(_ context.Context, entries []kv.KV) (bool, error) {
	for _, entry := range entries {
		key := p.View.KeyOfEntry(entry.Key, entry.Value)
		if key == nil {
			p.store.logSkipped(p.Table, entry.Key, errNoEntry)
			p.skip(entry.Key)
			continue
		}
		if more, err := p.add(entry.Key, key); !more || err != nil {
			return false, err
		}
	}
	return true, nil
}

// takeItemsOf adds the items to which entries point.
func (p *pageReader) takeItemsOf(ctx context.Context, entries []kv.KV) (bool, error) {
	refs := make([]Ref, len(entries))
	for i, entry := range entries {
		refs[i] = Ref{p.Table, entry.Value}
		if !schema.IsEntry(entry.Key, entry.Value) {
			refs[i].Row = entry.Key // which is no item, and so is skipped
		}
	}
	return fetch(ctx, refs, p.store.maxAge(p.Consistent), func(i int, r fetched) (bool, error) { return p.take(ctx, entries[i], r.pair) })
}

// take adds the item for a row of the range, and reports whether to go on with the rows that were read with it.
func (p *pageReader) take(ctx context.Context, row, pair kv.KV) (bool, error) {
	position := row.Key
	held := memory.NewHold(ctx)
	defer held.Release()
	item, checked, err := p.open(&held, pair)
	if err != nil {
		return false, err
	}
	if item == nil && pair.Key != nil {
		p.skip(position)
		return true, nil
	}
	moved := p.View.Index != nil && !bytes.Equal(p.View.Index.Entry(item, pair.Key), position)
	if moved && p.Consistent {
		// A write that moves an item also deletes its entry. One that is still there is outdated, as a load can leave it.
		now, _, err := p.Table.rows.GetStale(ctx, position, 0)
		if err != nil || now.Mod != row.Mod {
			return false, err
		}
	}
	if moved {
		p.After(position)
		return true, nil
	}
	p.fetched += len(pair.Value)
	if checked.Size() == 0 { // the item is decoded
		return p.add(position, item)
	}
	if err := p.YieldChecked(checked); err != nil {
		return false, err
	}
	return p.count(position, item, checked.Size()), nil
}

// open is decodeOrSkip, except for an item that YieldChecked can take. Of that it decodes only View.KeyOf.
// For all other rows, the Checked is empty.
func (p *pageReader) open(held *memory.Hold, pair kv.KV) (attr.Map, attr.Checked, error) {
	if p.YieldChecked != nil {
		if checked, ok := attr.Check(pair.Value); ok {
			// The key is copied, and an item that is older than an index can have a value of any size there.
			if err := held.Set(checked.Size()); err != nil {
				return nil, attr.Checked{}, err
			}
			if p.spareKey == nil {
				p.spareKey = attr.Map{}
			}
			if p.View.ReadKey(p.spareKey, checked, pair.Key) {
				return p.spareKey, checked, nil
			}
		}
	}
	item, err := p.store.decodeOrSkip(p.Table, held, pair)
	return item, attr.Checked{}, err
}

func (p *pageReader) skip(position []byte) {
	p.After(position)
	p.skipped++
}

// add yields an item, and reports whether the page has room for more. The page counts it only if the caller has taken it.
func (p *pageReader) add(position []byte, item attr.Map) (bool, error) {
	if err := p.yield(item); err != nil {
		return false, err
	}
	return p.count(position, p.View.KeyOf(item), p.View.Project(item).Size()), nil
}

// count records an item that was yielded, and reports whether the page has room for more.
func (p *pageReader) count(position []byte, key attr.Map, size int) bool {
	p.After(position)
	p.page.Scanned++
	p.page.Size += size
	p.page.Last, p.spareKey = key, p.page.Last
	return !p.full()
}
