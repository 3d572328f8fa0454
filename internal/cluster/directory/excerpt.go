package directory

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
)

// Excerpt is what one key may read of a Copy. Whatever leaves a node for a client goes through it.
type Excerpt struct {
	copy   *Copy
	reader auth.PublicKey
	whole  bool
}

// For returns the excerpt for a key. Nodes, operators and clients that are not confined read all rows.
// A copy that is Redacted has nothing to withhold, and no other entry than that of its own reader.
func (c *Copy) For(reader auth.PublicKey) Excerpt {
	return Excerpt{c, reader, c.Redacted || c.ShowsNamesTo(reader)}
}

// ShowsNamesTo reports whether a key may learn the names of all clients and keyspaces.
func (c *Copy) ShowsNamesTo(reader auth.PublicKey) bool {
	if x := c.Policy.Client(reader); x != nil {
		return !x.Confined()
	}
	return c.NodeOf(reader) != nil || c.Head.IsOperator(reader)
}

func (x Excerpt) withholds(key string) bool {
	return !x.whole && !isRedaction(key) && x.copy.rows[counterpart(key)].Value != nil
}

// show returns what the reader gets for one of the copy's recent rows, if anything.
func (x Excerpt) show(r Row) (_ Row, shown bool) {
	switch {
	case x.copy.superseded(r):
		return Row{}, false
	case !x.withholds(r.Key):
		return r, true
	case r.Key == PolicyRow:
		return x.ownEntry(), true
	}
	return Row{}, false
}

// ownEntry builds the tree of entries once for each policy.
func (x Excerpt) ownEntry() Row {
	c := x.copy
	if policy := c.rows[PolicyRow]; c.entries == nil || c.entries.version != policy.Version {
		c.entries = newEntryTree(policy)
	}
	return c.entries.ownEntry(x.reader)
}

// Export is Copy.Export for the reader.
func (x Excerpt) Export() *Update {
	u := x.copy.Export()
	all := slices.Clone(u.Rows)
	u.Rows = u.Rows[:0]
	for _, r := range all {
		if r, shown := x.show(r); shown {
			u.Rows = append(u.Rows, r)
		}
	}
	return u
}

// Prove returns the proof of a row other than the policy, or of its redaction.
func (x Excerpt) Prove(key string) Proof {
	if x.withholds(key) {
		key = counterpart(key)
	}
	return x.copy.Prove(key)
}

// ProvePolicy returns Copy.ProvePolicy, or the proofs of the policy's redaction and of the reader's entry.
func (x Excerpt) ProvePolicy(have uint64) []Proof {
	if x.withholds(PolicyRow) {
		return []Proof{x.Prove(PolicyRow), {Row: x.ownEntry()}}
	}
	return []Proof{x.copy.ProvePolicy(have)}
}

// ProveProtocol returns the proof of the row that names the protocol version.
func (x Excerpt) ProveProtocol() Proof { return x.Prove(policyTailRow) }
