package directory

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// MaxGenesis bounds the bytes of a genesis. That of MaxNodes nodes, with a group for each, has about 600 MiB.
const MaxGenesis = 1 << 30

// Rebuild approves the genesis of a cluster that continues from this one's state. It is
// never ordered: the signatures become part of that genesis.
type Rebuild struct {
	Genesis []byte // without signatures

	// The rest repeats the genesis for the signers. Nodes derive it again.
	Threshold int
	Operators []Operator
	Clients   []Client
	Nodes     []Identity
	Groups    []FoundingGroup
	Settings  []Configure
}

func (*Rebuild) Tag() uint8 { return 20 }

func (x *Rebuild) Code(c *codec.Coder) {
	c.Bytes(&x.Genesis, MaxGenesis)
	codec.Numbers(c, &x.Threshold)
	codec.List(c, &x.Operators, MaxPrincipals, (*Operator).Code)
	codec.List(c, &x.Clients, MaxClients, (*Client).Code)
	codec.List(c, &x.Nodes, MaxNodes, (*Identity).Code)
	codec.List(c, &x.Groups, MaxNodes, func(g *FoundingGroup, c *codec.Coder) {
		codec.Numbers(c, &g.ID)
		codec.List(c, &g.Nodes, quorum.MaxN, codec.Number)
		g.Ranges.Code(c)
		codeBase(&g.Base, c)
	})
	codec.List(c, &x.Settings, 256, (*Configure).Code)
}

func (x *Rebuild) String() string {
	lines := []string{"Found a new cluster from this cluster's recovered state. Later writes are lost, and the old cluster must never run again."}
	if bytes.Contains(x.Genesis, []byte(`"rehearsal": true`)) { // signatures count only for the canonical text, whose strings escape quotes
		lines[0] = "Found a rehearsal cluster from this cluster's recovered state. No client follows to it."
	} else {
		lines = append(lines, "Clients that lose the old cluster follow to the new one on these signatures.")
	}
	for _, g := range x.Groups {
		lines = append(lines, fmt.Sprintf("Start group %d on nodes %v, with %s, from slot %d with the state root %x.", g.ID, g.Nodes, g.Ranges.describe(), g.Base.Seq, g.Base.Root[:]))
	}
	for id, n := range x.Nodes {
		lines = append(lines, fmt.Sprintf("Node %d has the %s.", id, n.describe()))
	}
	for _, client := range x.Clients {
		lines = append(lines, (&PutClient{client}).String())
	}
	for _, setting := range x.Settings {
		lines = append(lines, setting.String())
	}
	return strings.Join(append(lines, (&ChangeOperators{Add: x.Operators, Threshold: x.Threshold}).String()), "\n")
}

func (*Rebuild) run(*Directory) error {
	return errors.New("this proposal founds a new cluster; give it to `tagma restore` or `tagma recover quorum` with --proposal")
}

func (s Ranges) describe() string {
	hundredths := (10_000*s.Size() + Space - 1) / Space
	return fmt.Sprintf("%d.%02d%% of the hash space", hundredths/100, hundredths%100)
}

func codeBase(k *message.Checkpoint, c *codec.Coder) {
	codec.Numbers(c, &k.Seq)
	codec.Numbers(c, &k.Time)
	codec.Hash(&k.Root, c)
}

// ErrUnapproved is within the error of CheckApproval.
var ErrUnapproved = errors.New("the old cluster has not approved this genesis")

// CheckApproval refuses to continue from another cluster's state, whose directory has
// this head, unless the threshold of that cluster's operators has signed the genesis.
func (f *Founding) CheckApproval(old *Head) error {
	signed := len(slices.DeleteFunc(slices.Clone(f.Signers), func(key auth.PublicKey) bool { return !old.IsOperator(key) }))
	if signed < min(old.Threshold, len(old.Operators)) {
		return fmt.Errorf("%w: it needs the signatures of %d of its operators, and has %d", ErrUnapproved, old.Threshold, signed)
	}
	return nil
}

// ReplaceOperators commits a head with one operator, whose signature then passes CheckApproval. It is for
// an offline state from which a new cluster starts. It does nothing if the store has no directory.
func (d *Directory) ReplaceOperators(o Operator) {
	if h := d.Head(); h != nil {
		h.Operators, h.Threshold = []Operator{o}, 1
		d.put(HeadRow, h)
		d.Commit()
	}
}

// RetiredKeys returns the keys that a stored directory has retired.
func RetiredKeys(s machine.Rows) (keys []auth.PublicKey) {
	for _, r := range Changes(s, 0) {
		if r.Key[0] == 'k' && decodeRow[KeyUse](r.Value).Retired {
			keys = append(keys, auth.PublicKey([]byte(r.Key[1:])))
		}
	}
	return keys
}
