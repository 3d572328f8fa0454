package node

import (
	"crypto/ed25519"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// Names in a node folder.
const (
	fileKey      = files.KeyFile
	dirLog       = datadir.WALDir
	dirRows      = datadir.RowsDir
	dirForgetful = "log-forgetful" // a log that others know more than: kept to be looked at
	fileNextKey  = datadir.NextKeyFile
)

// Create writes a node folder durably: who it is, whom it trusts, and a log with
// its genesis record. Only a fresh key may get one: the record is the promise
// that the key has never voted before.
func Create(dir string, g *client.Genesis, id int, key ed25519.PrivateKey) error {
	return datadir.Create(dir, g, id, key)
}

// Generate writes a new key and its empty WAL into dir, for a node whose cluster is
// not known yet. It fails if dir has a key. [Adopt] completes the directory.
func Generate(dir string) (client.Signer, error) { return datadir.Generate(dir) }

// Adopt binds a directory from [Generate] to a cluster, and does nothing if it is
// bound to it already. It never creates a WAL: a key that has lost its WAL may have voted.
func Adopt(dir string, g *client.Genesis) error { return datadir.Adopt(dir, g) }

// Why a node does not start.
var (
	// ErrAmnesia says that this key has voted and its log no longer tells how.
	ErrAmnesia = datadir.ErrAmnesia
	// ErrReplaced says that the key is no member's any more.
	ErrReplaced = advice.Refuse("keep its directory until `tagma status` shows all other nodes as ok, then delete it", "this node is no longer a member")
	// ErrRenewed says that this node has a new key. Join begins anew with it.
	ErrRenewed = advice.Refuse("start it again", "this node's key was rotated")
	// ErrNewcomer says that the key is no member's yet. Join waits until it is.
	ErrNewcomer = datadir.ErrNewcomer
)

// ErrWrongMachine is wrapped by the error of a call that was given another state
// machine than the one that a directory or its cluster belongs to.
//
// If two machines compute the same results, as kv.Machine and a wrapper that only adds
// metrics do, write "override" and the name from the error to the file MACHINE in the
// node's directory, for example "override key-value". Signed roots are still compared.
var ErrWrongMachine = datadir.ErrWrongMachine

// folder is the data directory of a node that takes part in its cluster. Its methods
// join the cluster, rotate the key and follow the membership.
type folder struct{ *datadir.Dir }

// openFolder returns the directory with ErrNewcomer too, and nil with any other error.
func openFolder(dir string) (*folder, error) {
	d, err := datadir.Open(dir)
	if d == nil {
		return nil, err
	}
	return &folder{d}, err
}
