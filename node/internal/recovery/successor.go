package recovery

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// startsAs reports whether every group of a proposal starts from this state.
func (s firstState) startsAs(x *directory.Rebuild) bool {
	return !slices.ContainsFunc(x.Groups, func(g directory.FoundingGroup) bool {
		have := s.Part(g.ID)
		return g.Base.Root != have.State.Root || !slices.Equal(g.Ranges, have.Ranges)
	})
}

// successor returns the unsigned genesis that starts from s. It generates node keys in the directory keys, and
// with to.SpareKeys or in a rehearsal a new key for each client. If keys is "", the nodes are to.Parts.
func (s firstState) successor(to NewCluster, l *layout, keys string, operators []directory.Operator, created time.Time) (g *client.Genesis, err error) {
	old := s.Genesis
	g = &client.Genesis{Format: client.GenesisFormat, Name: old.Name, Created: created.UTC().Format(time.RFC3339), Demo: old.Demo,
		Protocol: s.servedProtocol(), Renewal: old.Renewal, Params: old.Params}
	l.write(g)
	clients := slices.Clone(s.Directory.Policy.Clients)
	slices.SortStableFunc(clients, func(a, b directory.Client) int { // in the order of `tagma init`
		return cmp.Or(cmp.Compare(len(a.Name), len(b.Name)), cmp.Compare(a.Name, b.Name))
	})
	g.Recover(old.ID(), s.Parts[0].State)
	g.Recovered.Rehearsal = to.Rehearsal
	g.Recovered.Complete = s.Complete
	kept, _ := s.currentClients(clients)
	if keys == "" {
		return g, s.inherit(g, operators, kept, nil)
	}
	if !to.SpareKeys && !to.Rehearsal {
		if err := generateKeys(keys, g.Nodes, nil); err != nil {
			return nil, err
		}
		return g, s.inherit(g, operators, kept, nil)
	}
	fresh := s.distinctClients(kept)
	if err := generateKeys(keys, g.Nodes, fresh); err != nil {
		return nil, err
	}
	if to.Rehearsal {
		kept = nil
	}
	return g, s.inherit(g, operators, fresh, kept)
}

// nodeDir names the directory of a new node.
func nodeDir(id int) string { return "node-" + strconv.Itoa(id) }

// generateKeys gives each node and client a new key, in a directory of its own.
func generateKeys(parent string, nodes []client.GenesisNode, clients []directory.Client) error {
	for id := range nodes {
		dir := filepath.Join(parent, nodeDir(id))
		if err := asowner.Mkdir(dir, 0o700); err != nil {
			return err
		}
		signer, err := datadir.Generate(dir)
		if err != nil {
			return err
		}
		nodes[id].Key = signer.Public().String()
	}
	for i, x := range clients {
		dir := filepath.Join(parent, clientDir(x))
		if _, err := os.Stat(dir); err == nil { // a genesis may give two clients one name
			dir = filepath.Join(parent, clientDir(directory.Client{Key: x.Key}))
		}
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			return err
		}
		if err := cmp.Or(asowner.Mkdir(dir, 0o700), files.WriteKey(filepath.Join(dir, files.KeyFile), key)); err != nil {
			return err
		}
		clients[i].Key = auth.NewSigner(key).Public()
	}
	return asowner.Chmod(parent, 0o755)
}

var (
	numberedClient = regexp.MustCompile(`^client(-\d{1,9})?$`)
	portableName   = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,63}$`)
)

// clientDir names a client's directory after it, so that no application gets another's rights.
func clientDir(x directory.Client) string {
	switch {
	case numberedClient.MatchString(x.Name):
		return x.Name
	case portableName.MatchString(x.Name):
		return "client-" + x.Name
	}
	return fmt.Sprintf("client.%.16s", x.Key)
}
