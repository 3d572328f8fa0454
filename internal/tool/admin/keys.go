package admin

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// Keys finds the identities in the directories that the flags --dir and --operator name.
type Keys struct {
	Dir      string // of a cluster, or of one identity
	Operator string // may be empty
}

// OperatorDir returns where the operator's key should be.
func (k Keys) OperatorDir() string {
	if nested := filepath.Join(k.Dir, "operator"); k.Operator != "" || files.HasKey(nested) || !files.HasKey(k.Dir) {
		return cmp.Or(k.Operator, nested)
	}
	return k.Dir
}

// ConnectionDir chooses the identity with which a command connects: the operator's
// where the cluster is known to admit it, and otherwise the client's.
func (k Keys) ConnectionDir() string {
	operator := k.OperatorDir()
	dir, err := files.FindClient(k.Dir)
	if err != nil || dir != operator && files.PreferOperator(operator, dir) && !k.sparesAgent(dir) {
		return operator
	}
	return dir
}

// sparesAgent reports whether a client's directory connects in place of an operator's whose key is in
// an SSH agent, which saves the prompt for a temporary key. It does if both were named,
// or if the agent does not offer the key.
func (k Keys) sparesAgent(clientDir string) bool {
	key, err := files.OpenKey(k.OperatorDir())
	if err != nil || !key.InAgent() || !files.HasKey(clientDir) || k.LacksClient() {
		return false
	} else if k.Operator != "" {
		return true
	}
	return key.Check() != nil
}

// OperatorSigner reads the operator's key. With a head, it must be one that the head lists.
func (k Keys) OperatorSigner(head *directory.Head) (files.Key, error) {
	const next = "name the operator directory with --operator"
	dir := k.OperatorDir()
	signer, err := files.OpenKey(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, advice.Refuse(next, "there is no operator key in %s", dir)
	}
	if err != nil {
		return nil, err
	}
	if head != nil && !head.IsOperator(signer.Public()) {
		return nil, advice.Refuse(next, "the key in %s is not an operator key of this cluster", dir)
	}
	return signer, nil
}

// LacksClient reports whether Dir has no identity that may read data, but at most that
// of an operator or a node.
func (k Keys) LacksClient() bool {
	dir, err := files.FindClient(k.Dir)
	if err != nil {
		return true
	}
	key, errKey := files.OpenKey(dir)
	_, known, err := files.ReadKnown(dir)
	if errKey != nil || err != nil {
		return false // opening the client explains it
	}
	role := KeyUse(dir, known, key.Public()).Role
	return role == directory.OperatorKey || role == directory.NodeKey
}

// KeyUse returns the role of the key of dir. A directory that has not seen its key
// registered yet has the role in its public part.
func KeyUse(dir string, known *directory.Copy, key auth.PublicKey) directory.KeyUse {
	use := known.Key(key)
	if part, err := files.ReadPart(dir); err == nil && use.Role == directory.Unknown {
		use.Role = part.Role
	}
	return use
}

// NoCluster is the error for a --dir that has no genesis, or that of a restored cluster, which has no client.
func NoCluster(dir string) error {
	if files.Exists(filepath.Join(dir, "operator"), client.GenesisFile) && !files.HasKey(filepath.Join(dir, "client")) {
		return advice.Refuse("name a client's directory with --dir; after a restore the old ones still work, and `tagma client add` makes a new one",
			"%s has no client key", dir)
	}
	return advice.Refuse("run `tagma demo`, or name the directory with --dir or TAGMA_DIR", "there is no cluster in %s", dir)
}

// Connect calls use with a connection of the identity in o.Dir, which comes from
// ConnectionDir, and again with the client's if the cluster refuses that one. It records
// what it learns in both directories.
func (k Keys) Connect(o client.Options, use func(*Conn) error) error {
	if !files.Exists(o.Dir, client.GenesisFile) {
		if files.Exists(o.Dir, files.PartFile) {
			return advice.Refuse("install it with `tagma adopt`", "%s has no genesis yet", o.Dir)
		}
		return NoCluster(k.Dir)
	}
	conn, err := Open(o)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = use(conn)
	if other, missing := files.FindClient(k.Dir); missing == nil && other != o.Dir {
		if errors.Is(err, client.ErrDenied) { // the operator was removed
			o.Dir = other
			return k.Connect(o, use)
		}
		conn.Remember(other)
	}
	conn.Remember(o.Dir)
	if operator := k.OperatorDir(); operator != o.Dir && files.UsesAgent(operator) { // a recovery needs its record of revocations
		conn.Remember(operator)
	}
	return err
}

// Remember is SaveHistoryFor the key of a directory that may be read-only, that of another cluster, or
// that of a node, which keeps its own history.
func (c *Conn) Remember(dir string) {
	if g, err := files.ReadGenesis(filepath.Join(dir, files.GenesisFile)); err == nil && g.ID() == c.Genesis().ID() && !files.Exists(dir, files.FormatFile) {
		if key, err := files.OpenKey(dir); err == nil {
			_ = c.SaveHistoryFor(dir, key.Public())
		}
	}
}
