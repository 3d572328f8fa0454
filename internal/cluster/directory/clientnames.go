package directory

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// KnownClient is a client key that is or was registered.
type KnownClient struct {
	NamedKey      // with the last name that it had
	Former   bool // it was revoked, or a recovered cluster has not admitted it
}

// KnownClients are ascending by key. They lack the keys that were revoked before protocol.Grants, whose rows have no name.
type KnownClients []KnownClient

// KnownClients returns the keys that may have written a version. A redacted copy has only its reader's.
func (c *Copy) KnownClients() (all KnownClients) {
	for _, key := range slices.Sorted(maps.Keys(c.rows)) {
		if x, ok := formerClient(c.rows[key]); ok {
			all = append(all, KnownClient{NamedKey: x, Former: true})
		}
	}
	for _, x := range c.Policy.Clients {
		all = append(all, KnownClient{NamedKey: NamedKey{x.Key, x.Name}})
	}
	slices.SortFunc(all, func(a, b KnownClient) int { return bytes.Compare(a.Key[:], b.Key[:]) })
	return all
}

// formerClient returns the name that a row keeps for a key which is no longer in the policy.
func formerClient(r Row) (x NamedKey, ok bool) {
	if r.Key[0] != 'k' || len(r.Value) == 0 {
		return x, false
	}
	x = NamedKey{auth.PublicKey([]byte(r.Key[1:])), decodeRow[KeyUse](r.Value).Name}
	return x, x.Name != ""
}

// Named returns the keys that have or had a name. A revoked key frees its name, and a restore may add a second key.
func (all KnownClients) Named(name string) KnownClients {
	return slices.DeleteFunc(slices.Clone(all), func(x KnownClient) bool { return x.Name != name })
}

// retireClient is retire for a key whose name must outlive it, because the versions that it wrote do.
func (d *Directory) retireClient(x NamedKey) {
	if !protocol.Has(d.Protocol(), protocol.Grants) {
		d.retire(x.Key)
		return
	}
	d.put(KeyRow(x.Key), &KeyUse{Role: ClientKey, Retired: true, Name: x.Name})
}

// ClientNames returns the names of all present and former client keys of a stored directory, for a recovered cluster.
func ClientNames(rows machine.Rows) (names []NamedKey) {
	d := Edit(rows, 0)
	if !protocol.Has(d.Protocol(), protocol.Grants) {
		return nil
	}
	for _, r := range Changes(rows, 0) {
		if x, ok := formerClient(r); ok {
			names = append(names, x)
		}
	}
	for _, x := range d.Policy().Clients {
		names = append(names, NamedKey{x.Key, x.Name})
	}
	return names
}

// InheritNames keeps the names of the keys that the genesis does not list. One that was not revoked may still be added.
func (d *Directory) InheritNames(names []NamedKey) {
	for _, x := range names {
		switch use := d.Key(x.Key); {
		case use.Retired:
			d.retireClient(x)
		case use.Role == Unknown && x.Name != "":
			d.put(KeyRow(x.Key), &KeyUse{Name: x.Name})
		}
	}
}
