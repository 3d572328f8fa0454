package directory

import (
	"crypto/sha256"
	"errors"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// ErrRedacted reports an update that would leave a copy Redacted, although its Reader is not a confined client.
// Either the source has lied, or the reader is no longer confined and has to start from a new copy.
var ErrRedacted = errors.New("the answer withholds rows of the directory")

// Suits reports whether the snapshot has all that a key may read.
func (s *Snapshot) Suits(reader auth.PublicKey) bool {
	own := s.Policy.Client(reader)
	return !s.Redacted || own != nil && own.Confined()
}

// delivery is the new rows of one update, in which redactions may stand for their originals.
type delivery struct {
	rows map[string]Row // by key; untrusted

	// The rest is set by verify.
	kept      []Row           // what an Export must repeat, in the order of an Update
	originals []Row           // those of kept that are no redactions
	public    []Row           // the withheld rows, with their public values
	redacted  map[string]bool // the new Copy.redacted
}

// verify puts the rows into a copy's tree, and checks the result.
func (x *delivery) verify(c *Copy, tree Store, root wire.Digest) error {
	own := x.rows[ownEntryRow]
	delete(x.rows, ownEntryRow)
	withheld, err := x.withheld(c)
	if err != nil {
		return err
	}
	var leaves []leaf
	for _, key := range slices.Sorted(maps.Keys(withheld)) {
		delete(x.rows, key) // an earlier page may have had an older version
		leaves = append(leaves, leaf{sha256.Sum256([]byte(key)), withheld[key].digest})
	}
	x.kept = slices.SortedFunc(maps.Values(x.rows), Row.compare)
	if hashRows(tree, x.kept, leaves...) != root {
		return ErrUnproven
	}
	x.originals = slices.DeleteFunc(slices.Clone(x.kept), func(r Row) bool { return isRedaction(r.Key) })
	x.redacted = map[string]bool{}
	maps.Copy(x.redacted, c.redacted)
	for _, r := range x.originals {
		delete(x.redacted, r.Key)
	}
	for _, key := range slices.Sorted(maps.Keys(withheld)) {
		r := Row{key, withheld[key].version, withheld[key].public}
		if key == PolicyRow {
			if r.Value, _, err = withheld[key].policyWith(own.Value); err != nil {
				return err
			}
			x.kept = append(x.kept, Row{ownEntryRow, x.rows[counterpart(key)].Version, own.Value})
			slices.SortFunc(x.kept, Row.compare)
		}
		x.public, x.redacted[key] = append(x.public, r), true
	}
	return nil
}

// withheld returns the redactions whose originals are neither among the rows nor in the copy, by the keys of those.
func (x *delivery) withheld(c *Copy) (map[string]*redaction, error) {
	all := map[string]*redaction{}
	for _, key := range slices.Sorted(maps.Keys(x.rows)) {
		r := x.rows[key]
		if !isRedaction(key) || r.Value == nil {
			continue
		}
		red, original := new(redaction), counterpart(key)
		if codec.Decode(r.Value, red) != nil {
			return nil, ErrUnproven
		}
		have, delivered := x.rows[original]
		if !delivered && c.Version > 0 {
			have = c.rows[original]
		}
		if have.Version != red.version {
			all[original] = red
		}
	}
	return all, nil
}

// IsAboutPolicy reports whether a proof in a route is of the policy, its redaction or the reader's entry.
func (p *Proof) IsAboutPolicy() bool {
	return p.Row.Key == PolicyRow || p.Row.Key == counterpart(PolicyRow) || p.Row.Key == ownEntryRow
}

// ProvenRow is a row of a verified route.
type ProvenRow struct {
	Key      string
	Value    []byte
	Redacted bool // Value is only the public part; a policy has the reader as its only client, if that is one
}

// OpenProofs verifies the proofs of a route under a certified root, and returns the rows that exist.
func OpenProofs(proofs []Proof, root wire.Digest, reader auth.PublicKey) (rows []ProvenRow, _ error) {
	var own []byte
	if at := slices.IndexFunc(proofs, func(p Proof) bool { return p.Row.Key == ownEntryRow }); at >= 0 {
		own = proofs[at].Row.Value
	}
	for _, p := range proofs {
		var x redaction
		switch key, value := p.Row.Key, p.Row.Value; {
		case key == ownEntryRow:
		case !p.Verify(root):
			return nil, ErrUnproven
		case value == nil:
		case !isRedaction(key):
			rows = append(rows, ProvenRow{Key: key, Value: value})
		case codec.Decode(value, &x) != nil:
			return nil, ErrUnproven
		case key == counterpart(PolicyRow):
			policy, entryKey, err := x.policyWith(own)
			if err != nil || entryKey != KeyRow(reader) {
				return nil, ErrUnproven
			}
			rows = append(rows, ProvenRow{PolicyRow, policy, true})
		case x.public != nil:
			rows = append(rows, ProvenRow{counterpart(key), x.public, true})
		}
	}
	return rows, nil
}

// ProvenPolicyNumber returns the number of the policy in proofs that OpenProofs has accepted, or 0 if they have none.
func ProvenPolicyNumber(proofs []Proof) uint64 {
	for _, p := range proofs {
		var x redaction
		if p.Row.Key == PolicyRow {
			return PolicyNumber(p.Row.Value)
		} else if p.Row.Key == counterpart(PolicyRow) && codec.Decode(p.Row.Value, &x) == nil {
			return PolicyNumber(x.public)
		}
	}
	return 0
}
