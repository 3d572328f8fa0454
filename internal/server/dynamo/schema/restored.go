package schema

import (
	"crypto/rand"
	"strings"
)

// A restore edits a schema in place, where it has no room for a further field, and must give the same result each time.
// So it puts characters into the Version that a random one lacks:
//
//	…-X  it has removed the TTL or the mark of deletion, so the earlier version no longer admits a writer
//	…X+  the indexes match the items, whatever the generations of the shards are
//	…X-  that is no longer known
const (
	editedMark   = "-"
	verifiedMark = "+"
)

// IndexGenerationsRow is the key of a Cut that has the generation of each shard at which the indexes were known to match
// the items. Without the row, each is 0. It has the form of a stream's row, so that a load of v0.8 accepts it.
var IndexGenerationsRow = []byte(string(Row) + "INDEXGEN" + "generations")

// IndexesVerified reports whether a restore has vouched for the indexes, and no gateway has stored the new generations yet.
func (t *Table) IndexesVerified() bool { return strings.HasSuffix(t.Version, verifiedMark) }

// SetIndexesVerified changes the Version, if IndexesVerified is to change.
func (t *Table) SetIndexesVerified(verified bool) {
	if verified == t.IndexesVerified() {
		return
	}
	mark := editedMark
	if verified {
		mark = verifiedMark
	}
	t.Version = t.Version[:len(t.Version)-1] + mark
}

// RenewVersion precedes the storing of a changed schema. It keeps IndexesVerified.
func (t *Table) RenewVersion() {
	verified := t.IndexesVerified()
	t.Version = rand.Text()
	t.SetIndexesVerified(verified)
}

// StopDeletions removes what makes gateways delete items unasked. Apply RetireFence to the table's fences too.
func (t *Table) StopDeletions() {
	t.TTL, t.Deleting = "", false
	at := max(len(t.Version)-2, 0)
	t.Version = t.Version[:at] + editedMark + t.Version[at+1:]
}

var gatewayVersion = pattern(`[A-Z2-7]{25}[A-Z2-7+-]$`)

// RetireFence edits and returns bytes that end with the value of a fence, so that it admits no writer whose schema has a TTL.
func RetireFence(value []byte) []byte {
	if gatewayVersion().Match(value) {
		copy(value[len(value)-2:], editedMark)
	}
	return value
}

// RebuildIndexes has a task delete and store the entries of all indexes, which serve no reads until then.
func (t *Table) RebuildIndexes() {
	for i := range t.Indexes {
		if x := &t.Indexes[i]; x.State != Deleting {
			x.State, x.Exact = Creating, false
			x.Rebuilds++
			t.Settling = true
		}
	}
}
