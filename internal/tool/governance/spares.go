package governance

import (
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// Spares returns the keys that a restore or a rebuild has made for applications that lost their
// directories, each with the name under which commands show and accept it, such as "web:spare".
// In the policy a spare has its client's own name, so that it stands in for the client everywhere,
// and so that revoking the name ends both keys. A client's only key is no longer a spare.
func Spares(g *client.Genesis, now *directory.Policy, k admin.Keys) map[auth.PublicKey]string {
	if g.Recovered == nil {
		return nil
	}
	f, err := files.Founding(g)
	if err != nil {
		return nil
	}
	var listed []directory.Client
	for _, text := range g.Clients {
		if key, err := files.ParseKey(text); err == nil && f.Policy.Client(key) != nil {
			listed = append(listed, *f.Policy.Client(key))
		}
	}
	earlier := files.ReadLineage(g, k.Dir, k.OperatorDir(), filepath.Join(k.Dir, "client"))[1:]
	if len(earlier) == 0 && !slices.ContainsFunc(listed, func(x directory.Client) bool { return x.Name != listed[0].Name }) {
		return nil // with only one name, the order cannot tell a new key and a kept one from two kept ones
	}
	return sparesAmong(listed, now.Clients, func(key auth.PublicKey) bool {
		return slices.ContainsFunc(earlier, func(old *files.Genesis) bool { return slices.Contains(old.Clients, key.String()) })
	})
}

// sparesAmong relies on the order of a genesis with spares: one new key for each name, and then the kept keys.
func sparesAmong(listed, now []directory.Client, wasKept func(auth.PublicKey) bool) map[auth.PublicKey]string {
	founded, current, names := map[string]int{}, map[string]int{}, map[auth.PublicKey]string{}
	for _, x := range listed {
		founded[x.Name]++
	}
	for _, x := range now {
		current[x.Name]++
		names[x.Key] = x.Name
	}
	spares, seen := map[auth.PublicKey]string{}, map[string]bool{}
	for _, x := range listed[:len(founded)] {
		if x.Name == "" || seen[x.Name] || founded[x.Name] < 2 || wasKept(x.Key) {
			return nil // the genesis has only new keys, or only kept ones
		}
		seen[x.Name] = true
		if name := x.Name + ":spare"; names[x.Key] == x.Name && current[x.Name] > 1 && current[name] == 0 {
			spares[x.Key] = name
		}
	}
	return spares
}
