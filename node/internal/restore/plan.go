package restore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"iter"
	"os"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/machine"
)

// pageBytes bounds a page. It must not change, because the operators approve the digests of the pages, and may have
// done so with another release.
const pageBytes = 247 << 10

// restorePlan is the pages that some keyspaces of a verified backup become.
type restorePlan struct {
	keyspaces []*plannedKeyspace // a table's home is the first
	spool     *os.File           // has the pages
	bytes     int64              // of all pages
	kind      machineid.Kind     // of the machine that gets the rows
	access    accessFilter       // with nil, each keyspace gets its saved rows

	edits rowEdits // of a DynamoDB table's shards, by their names in the backup; may be nil

}

// An accessFilter returns what a keyspace gets in place of its saved rows. It decides which users,
// roles and logins the keyspace has after the restore.
type accessFilter func(name string, saved machine.Rows) rowSource

// plannedKeyspace is one keyspace of a restorePlan, under the name that it will have.
type plannedKeyspace struct {
	name  string
	saved machine.Rows // while the backup is open
	pages []plannedPage
	state control.RestoreState // in the cluster, as last seen
}

type plannedPage struct {
	offset int64
	size   int
	link   wire.Digest
}

// link returns that of a page, or zero after the last.
func (k *plannedKeyspace) link(page uint64) wire.Digest {
	if page >= uint64(len(k.pages)) {
		return wire.Digest{}
	}
	return k.pages[page].link
}

// list returns what the operators approve the root of.
func (p *restorePlan) list() (list merkle.List) {
	for _, k := range p.keyspaces {
		list = append(list, merkle.Item{Name: []byte(k.name), Digest: k.link(0)})
	}
	return list
}

// groups returns the owners of the keyspaces, in ascending order.
func (p *restorePlan) groups(s *directory.Snapshot) []*directory.Group {
	owns := map[uint64]bool{}
	for _, k := range p.keyspaces {
		owns[s.Owner([]byte(k.name)).ID] = true
	}
	return slices.DeleteFunc(s.LiveGroups(), func(g *directory.Group) bool { return !owns[g.ID] })
}

// A rowSource yields rows in ascending order.
type rowSource = iter.Seq2[[]byte, []byte]

func allRows(rows machine.Rows) rowSource {
	return func(yield func(key, value []byte) bool) { rows.Scan(nil, nil, yield) }
}

func (p *restorePlan) read(page plannedPage) ([]byte, error) {
	raw := make([]byte, page.size)
	_, err := p.spool.ReadAt(raw, page.offset)
	return raw, err
}

// vacancyMarker is the first of the rows with which the key-value machine skips deleted keys
// (kv/vacancy.go). A restore leaves them out. Like pageBytes, that decides the digests of the pages.
var vacancyMarker = []byte{61, 0}

// add plans a keyspace with some rows. edit, unless it is nil, returns the value for each.
func (p *restorePlan) add(ctx context.Context, name string, rows machine.Rows, edit func(key, value []byte) []byte) error {
	w := &pageWriter{plan: p, keyspace: &plannedKeyspace{name: name, saved: rows}}
	source := allRows(rows)
	if p.access != nil {
		source = p.access(name, rows)
	}
	marker, hasVacancies := rows.Get(vacancyMarker)
	hasVacancies = hasVacancies && len(marker) == 0 && p.kind != machineid.Custom
	source(func(key, value []byte) bool {
		if hasVacancies && bytes.HasPrefix(key, vacancyMarker[:1]) {
			return true
		}
		if edit != nil {
			value = edit(key, value)
		}
		w.add(key, value)
		return w.err == nil && ctx.Err() == nil
	})
	w.endPage()
	pages := w.keyspace.pages
	for i := range slices.Backward(pages) {
		pages[i].link = control.PageLink(pages[i].link, w.keyspace.link(uint64(i+1)))
	}
	p.keyspaces = append(p.keyspaces, w.keyspace)
	return cmp.Or(w.err, ctx.Err())
}

// pageWriter cuts rows into pages. It leaves the SHA-256 of each in the place of its link.
type pageWriter struct {
	plan     *restorePlan
	keyspace *plannedKeyspace
	page     control.RestorePage
	size     int
	err      error
}

func (w *pageWriter) add(key, value []byte) {
	const rowBytes = 16 // besides its key and value
	partBytes := pageBytes - rowBytes - min(len(key), control.MaxRestoreKey)
	if w.size+len(value) > partBytes {
		w.endPage()
	}
	for more := true; more; {
		part := value[:min(len(value), partBytes)]
		value = value[len(part):]
		more = len(value) > 0
		w.page = append(w.page, control.RestoreRow{Key: slices.Clone(key), Value: slices.Clone(part), Continued: more})
		if w.size += rowBytes + len(key) + len(part); more || w.size >= control.RestorePageBytes {
			w.endPage()
		}
	}
}

func (w *pageWriter) endPage() {
	if len(w.page) == 0 || w.err != nil {
		return
	}
	raw := codec.Encode(&w.page)
	w.keyspace.pages = append(w.keyspace.pages, plannedPage{w.plan.bytes, len(raw), sha256.Sum256(raw)})
	_, w.err = w.plan.spool.WriteAt(raw, w.plan.bytes)
	w.plan.bytes, w.page, w.size = w.plan.bytes+int64(len(raw)), w.page[:0], 0
}

// A keyspaceSource is savedKeyspaces.rows.
type keyspaceSource func(name string) (_ machine.Rows, exists bool, _ error)

// addKeyspace plans one keyspace that is no part of a table.
func (p *restorePlan) addKeyspace(ctx context.Context, saved keyspaceSource, source, target string) error {
	rows, exists, err := saved(source)
	if err != nil {
		return err
	} else if !exists {
		return advice.Refuse("check the name with `tagma verify --list`, or use another backup", "the backup has no keyspace %q", source)
	}
	return p.add(ctx, target, rows, nil)
}
