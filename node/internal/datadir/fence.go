package datadir

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

// FenceFile is a multihost.Export in the directory of a condemned group. With it, that
// directory is all that a recovery needs from the node, and it has no private key.
const (
	FenceFile     = "fence"
	NextFenceFile = "fence-next" // of the node's next key, if it was rotating
	maxFence      = 2 << 30      // bytes
)

// WriteFence never replaces the export of an earlier key, whose WAL is gone.
func WriteFence(dir string, x *multihost.Export) error {
	path := filepath.Join(dir, FenceFile)
	switch signer, err := fenceSigner(path); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
	case err != nil:
		return err
	case signer != x.Fence.Key:
		path = filepath.Join(dir, NextFenceFile)
	}
	return files.ReplaceFile(path, codec.Encode(x), 0o600)
}

// fenceSigner reads the key with which an export begins.
func fenceSigner(path string) (key auth.PublicKey, err error) {
	f, err := asowner.Open(path)
	if err != nil {
		return key, err
	}
	_, err = io.ReadFull(f, key[:])
	return key, errors.Join(err, f.Close())
}

// ReadFence returns an export that a member of a condemned group has signed, and its node.
func ReadFence(path string, g *directory.Group) (x *multihost.Export, node int, err error) {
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
	return nil, 0, ErrBadFence
}

// ErrBadFence is the error of ReadFence for a file that it can read but not verify.
var ErrBadFence = errors.New("corrupt, or not from a member of the group")
