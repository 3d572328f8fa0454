package proof

import (
	"bytes"
	"crypto/sha256"
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Errors of Lineage.Open and Chain.Judge.
var (
	ErrLineage       = errors.New("the keys that signed the checkpoint do not follow from this genesis")
	ErrUnprovenOwner = errors.New("nothing shows that the group that signed the checkpoint owned the keyspace")
	ErrBeforeAnchor  = errors.New("it relies on members or an owner from before the trust anchor")
	ErrForked        = errors.New("it contradicts the known history of the cluster's members, so it was made with retired keys")
)

// Lineage derives an epoch of a group from the genesis.
type Lineage struct {
	Group    uint64
	Origin   control.Route      // proves the group's row; without it, the genesis must name the group
	Closings directory.Closings // of the group, from its first epoch
}

func (l *Lineage) code(c *codec.Coder) {
	codec.Numbers(c, &l.Group)
	l.Origin.Code(c)
	l.Closings.Code(c)
}

// Chain is a verified Lineage.
type Chain struct {
	last      *directory.Epoch // of the group
	row       *directory.Group // nil for group 0, whose own checkpoints say what it owns
	certified *rootCheckpoint  // under which row was proven; nil if it is from the genesis
}

// rootCheckpoint is a certified checkpoint of group 0.
type rootCheckpoint struct {
	message.Checkpoint
	signer   *message.Config
	closings []*message.Closing // from the genesis, at least up to signer
	version  uint64             // of the directory
}

// Open verifies the lineage, given version 0 of the directory at the first epoch.
func (l *Lineage) Open(genesis *directory.Copy, v auth.Verifier) (*Chain, error) {
	c, first := &Chain{}, genesis.Epoch
	if l.Group != 0 {
		if c.row, c.certified = l.row(genesis, v); c.row == nil {
			return nil, ErrLineage
		}
		first = c.row.Origin.Epoch(first.Config, l.Group)
	}
	if c.last = first.Follow(l.Closings, v); len(c.last.Chain) != len(l.Closings.List) {
		return nil, ErrLineage
	}
	return c, nil
}

func (l *Lineage) row(genesis *directory.Copy, v auth.Verifier) (*directory.Group, *rootCheckpoint) {
	if len(l.Origin.Rows) != 1 {
		return genesis.Group(l.Group), nil
	}
	p, row, x := &l.Origin.Rows[0], new(directory.Group), &l.Origin.Certificate
	root, stamp := genesis.Epoch.Follow(l.Origin.Closings, v), x.Summary().Directory
	stable, err := x.Verify(root.Config, v)
	if err != nil || p.Row.Key != directory.GroupRow(l.Group) || !p.Verify(stamp.Root) || codec.Decode(p.Row.Value, row) != nil {
		return nil, nil
	}
	return row, &rootCheckpoint{stable.Checkpoint, root.Config.At(x.Epoch), root.Chain, stamp.Version}
}

// Config returns the group's last epoch.
func (c *Chain) Config() *message.Config { return c.last.Config }

// Trust is what a verifier knows of a cluster.
type Trust struct {
	Genesis    *directory.Copy  // version 0 at the first epoch
	History    *directory.Epoch // of group 0, which nothing may contradict; may be nil
	Anchor     *Anchor          // may be nil
	NeedsOwner bool             // ownership must be proven; an Anchor implies that
}

// Anchor is a point in a cluster's history before which keys and owners prove nothing. Later
// directories name the members and ranges of all other groups, so it needs only group 0.
type Anchor struct {
	Version uint64      // of the directory
	Epoch   uint64      // of group 0
	Members wire.Digest // of that epoch's configuration
}

// Basis is what a checkpoint's claim about a keyspace relies on.
type Basis struct {
	Signer  *message.Config
	Weakest *message.Config // the epoch with the fewest members, among all whose keys are trusted
	Owner   bool            // group 0 or the genesis has assigned the keyspace to the group
	Version uint64          // of the directory that says so
}

// Judge decides whether a certificate of the group speaks for a keyspace. The caller
// checks that the group served the keyspace at that checkpoint.
func (c *Chain) Judge(t *Trust, keyspace []byte, x *directory.Certificate, v auth.Verifier) (Basis, error) {
	stable, err := x.Verify(c.last.Config, v)
	if err != nil {
		return Basis{}, err
	}
	signer, root := c.last.Config.At(x.Epoch), c.certified
	b := Basis{Signer: signer, Weakest: signer, Owner: c.row == nil || c.row.Ranges.Has(directory.Position(keyspace))}
	if !b.Owner && (t.NeedsOwner || t.Anchor != nil) {
		return Basis{}, ErrUnprovenOwner
	}
	switch {
	case c.row == nil:
		root = &rootCheckpoint{stable.Checkpoint, signer, c.last.Chain, x.Summary().Directory.Version}
	case signer.Epoch < c.row.Seats.Members.Epoch && t.Anchor != nil:
		return Basis{}, ErrBeforeAnchor
	case signer.Epoch < c.row.Seats.Members.Epoch:
		b.relyOn(signer, 0)
	case !c.row.Precedes(c.last):
		return Basis{}, ErrForked
	default: // group 0 vouches for the recorded epoch
		b.relyOn(signer, c.row.Seats.Members.Epoch)
	}
	if err := t.check(root); err != nil || root == nil {
		return b, err
	}
	var first uint64
	if t.Anchor != nil {
		first = t.Anchor.Epoch
	}
	if b.relyOn(root.signer, first); b.Owner {
		b.Version = root.version
	}
	return b, nil
}

// relyOn adds the epochs from first up to last.
func (b *Basis) relyOn(last *message.Config, first uint64) {
	for cfg := last; cfg != nil && cfg.Epoch >= first; cfg = cfg.Before {
		if cfg.Size() < b.Weakest.Size() {
			b.Weakest = cfg
		}
	}
}

// Admits compares the anchor with a state of group 0 that has this version of the directory, and
// that the members of a verified epoch have certified.
func (a *Anchor) Admits(genesis *directory.Copy, signers *directory.Epoch, version uint64) error {
	t := Trust{Genesis: genesis, Anchor: a}
	return t.check(&rootCheckpoint{signer: signers.Config, closings: signers.Chain, version: version})
}

// check compares a checkpoint of group 0 with what the verifier knows. nil stands for the genesis.
func (t *Trust) check(root *rootCheckpoint) error {
	if a := t.Anchor; a != nil {
		var epoch, version uint64 // of the genesis
		if root != nil {
			epoch, version = root.signer.Epoch, root.version
		}
		if epoch < a.Epoch || version < a.Version {
			return ErrBeforeAnchor
		}
		members := t.Genesis.Epoch.Members.Digest()
		if a.Epoch > 0 {
			members = sha256.Sum256(root.closings[a.Epoch-1].Next)
		}
		if members != a.Members {
			return ErrForked
		}
	}
	if root == nil || t.History == nil {
		return nil
	}
	known := t.History.Config
	// A configuration has the digest of the one before, so the last common one decides.
	if common := min(root.signer.Epoch, known.Epoch); common > 0 && !bytes.Equal(root.closings[common-1].Next, t.History.Chain[common-1].Next) {
		return ErrForked
	}
	if root.signer.Epoch < known.Epoch {
		if end := known.At(root.signer.Epoch + 1).Base; root.Seq > end.Seq || root.Time > end.Time {
			return ErrForked
		}
	}
	return nil
}
