package files

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// GenesisGroup is a group that a cluster has from the start.
type GenesisGroup struct {
	ID     uint64           `json:"id"`
	Nodes  []int            `json:"nodes"`            // by seat
	Ranges directory.Ranges `json:"ranges,omitempty"` // of the hash space
	Base   *GenesisBase     `json:"base,omitempty"`   // in a restored cluster
}

// GenesisIdentity names a client or an operator, and gives a client its rights.
type GenesisIdentity struct {
	Name      string   `json:"name,omitempty"`
	Rights    []string `json:"rights,omitempty"`    // empty: read, write, admin and proofs, or none beside Grants
	Keyspaces []string `json:"keyspaces,omitempty"` // empty: all
	Grants    []string `json:"grants,omitempty"`    // each KEYSPACE[:PREFIX]=RIGHT
	Unnamed   bool     `json:"unnamed,omitempty"`   // a client that gets no default name
}

// firstGroup returns the members of group 0.
func (g *Genesis) firstGroup() []GenesisNode {
	if len(g.Groups) == 0 {
		return g.Nodes
	}
	return g.Nodes[:min(len(g.Nodes), len(g.Groups[0].Nodes))]
}

// Founding returns what the cluster's first directory is built from.
func Founding(g *Genesis) (*directory.Founding, error) {
	if !protocol.Has(g.Protocol, protocol.Directory) && (g.Threshold != 0 || len(g.Groups)+len(g.Settings)+len(g.Identities) > 0) {
		return nil, errors.New("a threshold, settings, client rights and several groups need protocol version 2")
	}
	f := &directory.Founding{Threshold: cmp.Or(g.Threshold, 1), Renewal: g.Renewal, KeepLiars: g.Settings[directory.RemoveLiarsName] == "off"}
	for i, text := range g.Operators {
		key, err := ParseKey(text)
		if err != nil {
			return nil, err
		}
		o := directory.Operator{Key: key, Name: cmp.Or(g.Identities[text].Name, numbered("operator", i))}
		if codec.Decode(codec.Encode(&o), &directory.Operator{}) != nil {
			return nil, fmt.Errorf("operator %d: the name must be at most %d bytes of printable text", i, codec.MaxText)
		}
		f.Operators = append(f.Operators, o)
	}
	all := directory.FoundingGroup{Ranges: directory.Everything()}
	for id, n := range g.Nodes {
		key, err := ParseKey(n.Key)
		if err != nil {
			return nil, err
		}
		x := directory.Identity{Node: placement.Node{Key: key, Address: n.Address, Zone: n.Zone}, Organisation: n.Organisation}
		if codec.Decode(codec.Encode(&x), &directory.Identity{}) != nil {
			return nil, fmt.Errorf("node %d: the organisation and zone must each be at most %d bytes of printable text", id, codec.MaxText)
		}
		f.Nodes, all.Nodes = append(f.Nodes, x), append(all.Nodes, id)
		if n.Ineligible {
			f.Ineligible = append(f.Ineligible, id)
		}
	}
	for _, x := range g.Groups {
		f.Groups = append(f.Groups, directory.FoundingGroup{ID: x.ID, Nodes: x.Nodes, Ranges: x.Ranges})
	}
	if f.Groups == nil {
		f.Groups = append(f.Groups, all)
	}
	var err error
	if f.Policy, err = g.policy(); err == nil && g.Recovered != nil {
		err = g.Recovered.complete(f, g)
	}
	f.Policy.SetOperators(f.Operators)
	f.Policy.Threshold = f.Threshold
	return f, cmp.Or(err, f.Check())
}

func (g *Genesis) policy() (directory.Policy, error) {
	p := directory.FirstPolicy(g.Protocol)
	switch v := g.MachineVersion; {
	case v < 0 || v > machine.MaxVersion:
		return p, fmt.Errorf("the machine version is %d, but must be from 1 to %d", v, machine.MaxVersion)
	case v > 1 && !protocol.Has(g.Protocol, protocol.MachineVersions):
		return p, fmt.Errorf("machine version %d needs protocol version %d", v, protocol.MachineVersions.Since())
	}
	p.RaiseMachineVersion(g.MachineVersion)
	p.Settings.ViewTimeout = int64(g.Params.ViewTimeoutTicks) * TickMillis
	if !protocol.Has(g.Protocol, protocol.Directory) {
		p.Settings.Rebalance = 0 // its clients may be too old to follow a move
	}
	for _, name := range slices.Sorted(maps.Keys(g.Settings)) {
		if err := p.Set(name, g.Settings[name]); err != nil {
			return p, err
		}
	}
	clients := make([]directory.Client, 0, len(g.Clients))
	for i, text := range g.Clients {
		x, err := g.client(i, text)
		if err != nil {
			return p, fmt.Errorf("client %d: %w", i, err)
		}
		clients = append(clients, x)
	}
	p.PutAll(clients)
	return p, nil
}

// client returns the identity of the client at some index.
func (g *Genesis) client(i int, key string) (x directory.Client, err error) {
	given := g.Identities[key]
	x = directory.Client{Name: cmp.Or(given.Name, numbered("client", i)), Rights: directory.FounderRightsAt(g.Protocol), Keyspaces: given.Keyspaces}
	if given.Unnamed {
		x.Name = ""
	}
	if x.Key, err = ParseKey(key); err != nil {
		return x, err
	}
	if len(given.Rights)+len(given.Grants) > 0 {
		if x.Rights, err = directory.ParseRights(given.Rights); err != nil {
			return x, err
		}
	}
	if x.Grants, err = directory.ParseGrants(given.Grants); err != nil {
		return x, err
	}
	if x.Feature() == protocol.Grants && !protocol.Has(g.Protocol, protocol.Grants) {
		return x, fmt.Errorf("grants, create and admin need protocol version %d", protocol.Grants.Since())
	}
	return x, nil
}

// ClientDirName returns the name of the directory that `tagma init` makes for the client at some index of a genesis.
func ClientDirName(i int) string { return numbered("client", i) }

// numbered returns name, name-1, name-2 and so on, as `tagma init` names directories.
func numbered(name string, i int) string {
	if i == 0 {
		return name
	}
	return name + "-" + strconv.Itoa(i)
}

// DirectoryFile holds a verified copy of the cluster directory.
const DirectoryFile = "directory"

// ReadDirectory returns the newest directory that dir records. A missing or damaged
// file gives version 0, and so does a redacted one; the rest can be fetched from the cluster.
func ReadDirectory(dir string, g *Genesis) (*directory.Copy, error) {
	known, err := ReadClientDirectory(dir, g)
	if err == nil && known.Redacted {
		return FirstDirectory(g, known.Epoch.Chain)
	}
	return known, err
}

// ReadClientDirectory is ReadDirectory for a reader that can do with what a confined client has recorded.
func ReadClientDirectory(dir string, g *Genesis) (*directory.Copy, error) {
	c, err := g.checked(g.Encode())
	if err != nil {
		return nil, err
	}
	return c.readDirectory(dir)
}
