package files

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Finding is the result of checking one directory.
type Finding struct {
	Folder  string `json:"folder"`
	What    string `json:"what"`
	Problem string `json:"problem"`
}

// Check checks a directory that holds a genesis, or all such directories in it.
func Check(dir string) ([]Finding, error) {
	if _, err := os.Stat(filepath.Join(dir, GenesisFile)); err == nil {
		f, _ := checkIdentity(dir)
		return []Finding{f}, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var found []Finding
	var first []byte
	for _, e := range entries {
		sub := filepath.Join(dir, e.Name())
		if _, err := os.Stat(filepath.Join(sub, GenesisFile)); err != nil {
			continue
		}
		f, raw := checkIdentity(sub)
		if first == nil {
			first = raw
		} else if f.Problem == "" && !bytes.Equal(first, raw) {
			f.Problem = fmt.Sprintf("%s differs from that of %s: these directories belong to different clusters", GenesisFile, found[0].Folder)
		}
		found = append(found, f)
	}
	if len(found) == 0 {
		return nil, advice.Refuse("name a directory that `tagma init` created", "%s holds no cluster, node or client", dir)
	}
	return found, nil
}

// checkIdentity checks a directory with a genesis and a key, and its FORMAT if it
// is a node's. It returns the genesis' bytes.
func checkIdentity(dir string) (f Finding, raw []byte) {
	f.Folder = dir
	g, err := ReadGenesis(filepath.Join(dir, GenesisFile))
	if err != nil {
		f.Problem = err.Error()
		return f, nil
	}
	raw = g.Encode()
	key, err := OpenKey(dir)
	if err != nil {
		f.Problem = err.Error()
		return f, raw
	}
	self := key.Public()
	f.What = role(g, self.String())
	if f.What == "" {
		f.What = laterRole(dir, g, self)
	}
	format, err := ReadFormat(dir)
	switch {
	case f.What == "" && err == nil && format.Cluster == g.ID(): // its key came later than the genesis
		f.What = "a node, new or replaced: start it, or see `tagma node ls`"
	case f.What == "":
		f.Problem = "the genesis does not know the key in " + keyFileOf(dir) + ": the two files are of different clusters or owners"
	case errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(f.What, "node"):
		f.Problem = "the file FORMAT is missing: restore it, or replace this node"
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		f.Problem = err.Error()
	case format.Cluster != g.ID() || format.Node >= 0 && f.What != fmt.Sprintf("node %d", format.Node):
		f.Problem = "FORMAT names another cluster or node than genesis and key: restore the directory's own files"
	}
	return f, raw
}

// laterRole is role for a key that was created after the genesis.
func laterRole(dir string, g *Genesis, key auth.PublicKey) string {
	known, err := ReadDirectory(dir, g)
	if err != nil {
		return ""
	}
	if n := known.NodeOf(key); n != nil {
		return fmt.Sprintf("node %d", n.ID)
	}
	if seat := slices.Index(known.Epoch.Config.Members, key); seat >= 0 && known.Version == 0 {
		return fmt.Sprintf("node %d", seat)
	}
	if p, err := ReadPart(dir); err == nil && p.Key == key && p.Role != directory.NodeKey {
		return RoleNames[p.Role]
	}
	return ""
}

// role describes the role of a key in the cluster, or returns "" for an unknown key.
func role(g *Genesis, key string) string {
	for _, n := range g.Nodes {
		if n.Key == key {
			return fmt.Sprintf("node %d", n.ID)
		}
	}
	for _, k := range g.Clients {
		if k == key {
			return "client"
		}
	}
	for _, k := range g.Operators {
		if k == key {
			return "operator"
		}
	}
	return ""
}
