package directory

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const (
	pageBytes = 512 << 10 // of closings or rows in one Update, plus one more
	// MaxBytes bounds a whole directory in a download or a file.
	MaxBytes = 512 << 20
)

// Cursor says what the sender of a request for an Update already has.
type Cursor struct {
	Epoch   uint64
	Version uint64 // it wants the rows after this version and key
	Key     string
	Policy  uint64 // the number of the one that it has, from protocol 3 on; otherwise 0
}

// Code implements codec.Value.
func (x *Cursor) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Epoch, &x.Version)
	if c.String(&x.Key, maxRowKey); c.Optional(x.Policy != 0) {
		codec.Numbers(c, &x.Policy)
		c.Require(x.Policy != 0)
	}
}

// Update carries closings of group 0 and changed rows. Nothing in it is trusted.
type Update struct {
	Closings    Closings
	Rows        []Row // ascending by version, then key
	More        bool  // this is not the last page
	Certificate Certificate
	Head        Proof // only if More: of the HeadRow, which bounds the download
}

// Code implements codec.Value.
func (u *Update) Code(c *codec.Coder) {
	u.Closings.Code(c)
	codec.List(c, &u.Rows, 1<<24, (*Row).Code)
	c.Bools(&u.More)
	if u.Certificate.Code(c); u.More {
		u.Head.Code(c)
	}
}

// Copy is a verified copy of the whole directory. Its version never decreases.
// It is not safe for concurrent use, but its Snapshot and Epoch are.
type Copy struct {
	*Snapshot
	Epoch       *Epoch // the newest known of group 0
	Certificate Certificate
	// Reader is the key for which the copy is kept. Apply accepts redactions only if that is a confined client's.
	Reader auth.PublicKey

	verifier auth.Verifier
	rows     map[string]Row
	recent   []Row // in the order of an Update; up to half are superseded
	tree     Memory
	owners   ownerIndex
	policies []*Policy // earlier ones, oldest first; at most keptPolicies

	redacted map[string]bool // the keys under which rows has only a public value; replaced, never changed
	entries  *entryTree      // of some policy; nil until a confined client has asked
}

// NewCopy returns version 0: what follows from the genesis and a known epoch of group 0.
func NewCopy(f *Founding, known *Epoch, v auth.Verifier) *Copy {
	d := Edit(Memory{}, 0)
	d.Found(f, f.FirstEpoch(), nil)
	var rows []Row // as Commit would return them; version 0 has no root, so nothing is hashed
	for _, key := range slices.Sorted(maps.Keys(d.changed)) {
		if value := d.changed[key]; len(value) > 0 {
			rows = append(rows, Row{key, 1, value})
		}
	}
	c := &Copy{Snapshot: Snapshot{}.With(0, rows), Epoch: known, verifier: v, rows: make(map[string]Row, len(rows)), tree: Memory{}}
	for _, r := range rows {
		c.rows[r.Key] = r
	}
	return c
}

// Clone returns an independent copy that shares the decoded rows.
func (c *Copy) Clone() *Copy {
	clone := *c
	clone.rows, clone.tree, clone.owners = maps.Clone(c.rows), maps.Clone(c.tree), ownerIndex{}
	clone.recent, clone.policies = slices.Clone(c.recent), slices.Clone(c.policies)
	return &clone
}

// Key returns what a key is or was used for.
func (c *Copy) Key(key auth.PublicKey) KeyUse {
	return *cmp.Or(decodeRow[KeyUse](c.rows[KeyRow(key)].Value), &KeyUse{})
}

// NodeOf returns the node whose current or former key this is, or nil.
func (c *Copy) NodeOf(key auth.PublicKey) *Node {
	if use := c.Key(key); use.Role == NodeKey {
		return c.Node(use.Node)
	}
	return nil
}

// overlay is a Store whose writes can be discarded.
type overlay struct {
	Memory
	below Store
}

func (o overlay) Get(key []byte) ([]byte, bool) {
	if value, ok := o.Memory.Get(key); ok {
		return value, true
	}
	return o.below.Get(key)
}

// Apply follows the closings of a complete update, and adopts its rows if they are newer.
func (c *Copy) Apply(u *Update) error {
	if c.Epoch = c.Epoch.Follow(u.Closings, c.verifier); u.Certificate.Summary().Directory.Version <= c.Version {
		return nil
	}
	stamp, err := u.Certificate.Stamp(c.Epoch.Config, c.verifier)
	if err != nil {
		return err
	}
	return c.adopt(stamp, u, func(s *Snapshot) bool { return s.Suits(c.Reader) })
}

// Load adopts what Export returned earlier, however many epochs have passed since. The result may be Redacted.
func (c *Copy) Load(u *Update) error {
	if c.Epoch = c.Epoch.Follow(u.Closings, c.verifier); u.Certificate.Summary().Directory.Version <= c.Version {
		return nil
	}
	if _, err := u.Certificate.Verify(c.Epoch.Config, c.verifier); err != nil {
		return err
	}
	return c.adopt(u.Certificate.Summary().Directory, u, func(*Snapshot) bool { return true })
}

// newRows returns the last row of each key in an untrusted update, because the root covers no other.
func (c *Copy) newRows(u *Update) map[string]Row {
	rows := make(map[string]Row)
	for _, r := range slices.Backward(u.Rows) {
		short := r.Key == policyChangeRow
		if short {
			r.Key = PolicyRow
		}
		if _, seen := rows[r.Key]; r.Version > c.Version && !seen {
			if short {
				r = c.expand(r)
			}
			rows[r.Key] = r
		}
	}
	return rows
}

func (c *Copy) adopt(stamp Stamp, u *Update, acceptable func(*Snapshot) bool) error {
	x, tree := delivery{rows: c.newRows(u)}, overlay{Memory{}, c.tree}
	if err := x.verify(c, tree, stamp.Root); err != nil {
		return err
	}
	old, readable := c.Snapshot, slices.Concat(x.originals, x.public)
	next := old.With(stamp.Version, readable)
	if next.Redacted = len(x.redacted) > 0; !acceptable(next) {
		return ErrRedacted
	}
	if c.Version == 0 {
		clear(c.rows)
	}
	for _, r := range slices.Concat(x.kept, x.public) {
		c.rows[r.Key] = r
	}
	maps.Copy(c.tree, tree.Memory)
	c.Snapshot, c.Certificate, c.redacted = next, u.Certificate, x.redacted
	c.owners.note(old, next, readable)
	if old.Version > 0 && old.Policy.Number != c.Policy.Number {
		c.policies = append(slices.Delete(c.policies, 0, len(c.policies)/keptPolicies), old.Policy)
	}
	if c.recent = append(c.recent, x.kept...); len(c.recent) > 2*len(c.rows) {
		c.recent = slices.DeleteFunc(c.recent, c.superseded)
	}
	return nil
}

func (c *Copy) superseded(r Row) bool { return c.rows[r.Key].Version != r.Version }

// Export returns the whole copy, for a file.
func (c *Copy) Export() *Update { return c.Since(0, 0) }

// Since returns what has changed since the copy had a version and an epoch.
func (c *Copy) Since(version, epoch uint64) *Update {
	at, _ := slices.BinarySearchFunc(c.recent, Row{Version: version + 1}, Row.compare)
	return &Update{Closings: Closings{epoch, c.Epoch.Chain[epoch:]}, Rows: slices.DeleteFunc(slices.Clone(c.recent[at:]), c.superseded), Certificate: c.Certificate}
}

// Page returns the next page for somebody who is behind.
func (c *Copy) Page(after Cursor) *Update { return Excerpt{copy: c, whole: true}.Page(after) }

// Page returns the next page for a reader that is behind.
func (x Excerpt) Page(after Cursor) *Update {
	c := x.copy
	u := &Update{Certificate: c.Certificate}
	if u.Closings, u.More = c.Epoch.Since(after.Epoch); u.More {
		return u
	}
	at, found := slices.BinarySearchFunc(c.recent, Row{Key: after.Key, Version: after.Version}, Row.compare)
	if found {
		at++
	}
	for size := 0; at < len(c.recent) && size < pageBytes; at++ {
		if r, shown := x.show(c.recent[at]); shown {
			r = c.shorten(r, after.Policy)
			u.Rows, size = append(u.Rows, r), size+r.size()
		}
	}
	if u.More = at < len(c.recent); u.More {
		u.Head = c.Prove(HeadRow)
	}
	return u
}

// size is roughly the memory that a row takes.
func (r Row) size() int { return 96 + len(r.Value) }

// Prove returns the proof of one row under the Certificate.
func (c *Copy) Prove(key string) Proof { return prove(c.tree, key, c.rows[key]) }

// Download collects the pages of an update from one source. The zero value starts one.
type Download struct {
	rows []Row
	size int
}

// Cursor returns what to ask the source for.
func (d *Download) Cursor(c *Copy) Cursor {
	x := Cursor{Epoch: c.Epoch.Config.Epoch, Version: c.Version + 1}
	if len(d.rows) > 0 {
		last := d.rows[len(d.rows)-1]
		x.Version, x.Key = last.Version, last.Key
	}
	if c.Version > 0 && !c.Redacted && protocol.Has(c.Protocol(), protocol.PolicyChanges) {
		x.Policy = c.Policy.Number
	}
	return x
}

// Generous estimates of a directory's size. Versions count because retired keys stay.
const (
	baseBytes       = 16 << 20
	bytesPerNode    = 16 << 10
	bytesPerVersion = 256
)

// plausible reports whether the directory that a page certifies can have a size. Rows are
// verified only after the last page, so this limits what a liar can make a reader hold.
func (c *Copy) plausible(size int, page *Update) bool {
	if size <= baseBytes {
		return true
	}
	stamp, err := page.Certificate.Stamp(c.Epoch.Config, c.verifier)
	var h Head
	if err != nil || page.Head.Row.Key != HeadRow || !page.Head.Verify(stamp.Root) || codec.Decode(page.Head.Row.Value, &h) != nil {
		return false
	}
	return uint64(size) <= min(MaxBytes, baseBytes+uint64(h.NextNode)*bytesPerNode+stamp.Version*bytesPerVersion)
}

// Take adds a page, and applies the update after the last. Unless more is true,
// the download is over.
func (d *Download) Take(c *Copy, page *Update) (more bool, err error) {
	epoch, before := c.Epoch.Config.Epoch, d.size
	c.Epoch, d.rows = c.Epoch.Follow(page.Closings, c.verifier), append(d.rows, page.Rows...)
	for _, r := range page.Rows {
		d.size += r.size()
	}
	switch {
	case page.More && len(page.Rows) > 0 && !c.plausible(d.size, page), page.More && d.size-before < pageBytes && c.Epoch.Config.Epoch == epoch:
		err = ErrUnproven
	case page.More:
		return true, nil
	default:
		err = c.Apply(&Update{Rows: d.rows, Certificate: page.Certificate})
	}
	*d = Download{}
	return false, err
}
