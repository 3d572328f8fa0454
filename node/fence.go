package node

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

// fileFence is a multihost.Export in the directory of a condemned group. With it, that
// directory is all that a recovery needs from the node, and it has no private key.
const (
	fileFence     = "fence"
	fileNextFence = "fence-next" // of the node's next key, if it was rotating
	maxFence      = 2 << 30      // bytes
)

// exportFenced writes that file. A failure leaves the node's other groups running.
func (n *Node) exportFenced(group uint64, fence directory.Signature) error {
	dir := groupDir(n.o.Dir, group)
	log, err := multihost.ReadLog(n.disk.replay)
	if err == nil {
		err = cmp.Or(os.MkdirAll(dir, 0o700), n.machine.check.own.Write(dir))
	}
	if err == nil {
		err = writeFence(dir, &multihost.Export{Fence: fence, Records: log[group].Records})
	}
	if err != nil {
		n.o.Log.Error("cannot export a condemned group; retrying", "group", group, "error", err)
		return err
	}
	n.o.Log.Warn("stopped the replica of a condemned group; `tagma recover group` needs its directory", "group", group, "dir", dir)
	return nil
}

// writeFence never replaces the export of an earlier key, whose WAL is gone.
func writeFence(dir string, x *multihost.Export) error {
	path := filepath.Join(dir, fileFence)
	switch signer, err := fenceSigner(path); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
	case err != nil:
		return err
	case signer != x.Fence.Key:
		path = filepath.Join(dir, fileNextFence)
	}
	return files.ReplaceFile(path, codec.Encode(x), 0o600)
}

// fenceSigner reads the key with which an export begins.
func fenceSigner(path string) (key auth.PublicKey, err error) {
	f, err := os.Open(path)
	if err != nil {
		return key, err
	}
	_, err = io.ReadFull(f, key[:])
	return key, errors.Join(err, f.Close())
}

// readFence returns an export that a member of a condemned group has signed, and its node.
func readFence(path string, g *directory.Group) (x *multihost.Export, node int, err error) {
	raw, err := files.ReadBounded(path, maxFence)
	if err != nil {
		return nil, 0, err
	}
	x = new(multihost.Export)
	if codec.Decode(raw, x) == nil && (auth.Ed25519{}).Verify(x.Fence.Key, directory.FenceStatement(g.ID, g.Successor, g.Origin), x.Fence.Bytes) {
		for _, seats := range []directory.Seats{g.Seats, g.Orders.Step.Next} {
			if seat := seats.Of(x.Fence.Key); seat >= 0 {
				return x, seats.Nodes[seat], nil
			}
		}
	}
	return nil, 0, errBadFence
}

var errBadFence = errors.New("corrupt, or not from a member of the group")
