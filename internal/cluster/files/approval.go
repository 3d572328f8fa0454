package files

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Approval holds the signatures of the proposal that founded a recovered cluster.
type Approval struct {
	ExpiresMillis int64             `json:"expires_ms"` // of the proposal; the genesis stays valid
	Signatures    map[string]string `json:"signatures"` // by operator key, hex
}

// ProposeGenesis returns the unsigned proposal that approves a recovered genesis.
func ProposeGenesis(g *Genesis, expires int64) (*directory.Proposal, error) {
	unsigned, from := *g, *g.Recovered
	unsigned.Recovered, from.Signature, from.Approval = nil, "", nil
	if err := unsigned.check(); err != nil {
		return nil, err
	}
	unsigned.Recovered = &from
	f, err := Founding(&unsigned)
	if err != nil {
		return nil, err
	}
	old, err := hex.DecodeString(from.Cluster)
	if err != nil || len(old) != sha256.Size {
		return nil, fmt.Errorf("recovered: %q is not a cluster ID", from.Cluster)
	}
	x := &directory.Rebuild{Genesis: unsigned.Encode(), Threshold: f.Threshold, Operators: f.Operators, Clients: f.Policy.Clients, Nodes: f.Nodes, Groups: f.Groups}
	for _, name := range slices.Sorted(maps.Keys(g.Settings)) {
		x.Settings = append(x.Settings, directory.Configure{Name: name, Value: g.Settings[name]})
	}
	return &directory.Proposal{Cluster: wire.Digest(old), Expires: expires, Command: x}, nil
}

// ApprovedGenesis returns the genesis of a proposal from ProposeGenesis, with its signatures.
func ApprovedGenesis(p *directory.Proposal) (*Genesis, error) {
	var text []byte
	if x, ok := p.Command.(*directory.Rebuild); ok {
		text = x.Genesis
	}
	g, err := unmarshalGenesis(text)
	if err != nil || g.Recovered == nil {
		return nil, errors.New("the proposal does not found a cluster")
	}
	g.Recovered.Approval = &Approval{p.Expires, map[string]string{}}
	for _, s := range p.Signatures {
		g.Recovered.Approval.Signatures[s.Key.String()] = hex.EncodeToString(s.Bytes)
	}
	return g, g.check()
}

// check refuses signatures that are not those of the genesis' threshold of operators.
func (a *Approval) check(g *Genesis) error {
	p, err := ProposeGenesis(g, a.ExpiresMillis)
	if err != nil {
		return err
	}
	keys, err := g.Recovered.signers(g)
	if err != nil {
		return err
	}
	for _, key := range keys {
		signature, err := hex.DecodeString(a.Signatures[key.String()])
		if err != nil {
			return fmt.Errorf("recovered: the signature of %.16s: %w", key, err)
		}
		p.Signatures = append(p.Signatures, directory.Signature{Key: key, Bytes: signature})
	}
	x := p.Command.(*directory.Rebuild)
	return p.Check(p.Cluster, &directory.Head{Operators: x.Operators, Threshold: x.Threshold}, p.Expires, auth.Ed25519{})
}

// signers returns the keys whose signatures check verifies.
func (r *Recovered) signers(g *Genesis) (keys []auth.PublicKey, err error) {
	texts := g.Operators[:min(1, len(g.Operators))]
	if r.Approval != nil {
		texts = slices.Sorted(maps.Keys(r.Approval.Signatures))
	}
	for _, text := range texts {
		key, err := ParseKey(text)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// GenesisBase is the state from which a restored group other than group 0 starts.
type GenesisBase struct {
	Slot       uint64 `json:"slot"`
	TimeMillis int64  `json:"time_ms"`
	Root       string `json:"root"` // hex
}

// NewGenesisBase converts a checkpoint to its genesis form.
func NewGenesisBase(k message.Checkpoint) *GenesisBase {
	return &GenesisBase{uint64(k.Seq), k.Time, hex.EncodeToString(k.Root[:])}
}

// complete adds the recovered states and their signers to a founding.
func (r *Recovered) complete(f *directory.Founding, g *Genesis) (err error) {
	for i, x := range g.Groups {
		if b := x.Base; b != nil {
			if f.Groups[i].Base, err = (&Recovered{Slot: b.Slot, TimeMillis: b.TimeMillis, Root: b.Root}).base(); err != nil {
				return err
			}
		}
	}
	if f.Groups[0].Base, err = r.base(); err == nil {
		f.Signers, err = r.signers(g)
	}
	return err
}

// Inherit gives a genesis the threshold, settings, operators and clients of a recovered
// directory. It records only what differs from the defaults. version is that of the recovered state.
func Inherit(g *Genesis, old *directory.Snapshot, operators []directory.Operator, clients []directory.Client, version int) error {
	g.Operators, g.Clients, g.Settings, g.Identities = nil, nil, map[string]string{}, map[string]GenesisIdentity{}
	defaults, err := g.policy()
	if err != nil {
		return err
	}
	known := defaults.List()
	for i, s := range old.Policy.List() { // a state of an earlier protocol has only the first ones
		if s != known[i] {
			g.Settings[s.Name] = s.Value
		}
	}
	if !protocol.Has(version, protocol.Directory) { // as after an upgrade; a later state has a row that overrides the genesis
		g.Settings[directory.RemoveLiarsName] = "off"
	}
	if old.Head.Threshold > 1 {
		g.Threshold = old.Head.Threshold
	}
	for i, o := range operators {
		if g.Operators = append(g.Operators, o.Key.String()); o.Name != numbered("operator", i) && protocol.Has(version, protocol.Directory) {
			g.Identities[o.Key.String()] = GenesisIdentity{Name: o.Name}
		}
	}
	for i, x := range clients {
		g.Clients = append(g.Clients, x.Key.String())
		if x.Name != numbered("client", i) || !x.SameRights(&directory.Client{Rights: directory.FounderRightsAt(g.Protocol)}) {
			g.Identities[x.Key.String()] = GenesisIdentity{Name: x.Name, Rights: x.Rights.Names(), Keyspaces: textPatterns(x.Keyspaces),
				Grants: directory.GrantTexts(x.Grants)}
		}
	}
	g.keepUnnamed()
	return nil
}

// keepUnnamed leaves clients without a name if default names would make the policy too long.
// Otherwise it changes nothing, because older builds refuse a genesis with that mark.
func (g *Genesis) keepUnnamed() {
	if p, err := g.policy(); err != nil || p.Check() == nil {
		return
	}
	for _, key := range g.Clients {
		if x, ok := g.Identities[key]; ok && x.Name == "" {
			x.Unnamed = true
			g.Identities[key] = x
		}
	}
}

// textPatterns replaces the patterns that JSON cannot hold by one that matches nothing.
func textPatterns(patterns []string) []string {
	patterns = slices.Clone(patterns)
	for i, pattern := range patterns {
		if !utf8.ValidString(pattern) {
			patterns[i] = ""
		}
	}
	return patterns
}
