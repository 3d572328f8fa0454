package node

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// Names in a node folder.
const (
	fileFormat   = files.FormatFile
	fileKey      = "key.pem"
	fileGenesis  = "genesis.json"
	dirLog       = "log"
	dirRows      = "rows"
	dirForgetful = "log-forgetful" // a log that others know more than: kept to be looked at
	fileNextKey  = "next.pem"      // the key that is to take the place of key.pem
)

// recordGenesis is the kind of the node's own log record: the first of a log,
// carried over every cut. It holds the cluster id and the node's key.
const recordGenesis = 0xff

func genesisRecord(g *client.Genesis, key ed25519.PrivateKey) []byte {
	id, public := g.ID(), auth.NewSigner(key).Public()
	return append(append([]byte{recordGenesis}, id[:]...), public[:]...)
}

func (f *folder) genesisRecord() []byte { return genesisRecord(f.Genesis, f.Key) }

func formatText(g *client.Genesis, id int) []byte {
	f := files.Format{Layout: files.FirstLayout, Cluster: g.ID(), Node: id}
	if g.Protocol > protocol.Oldest && g.Protocol <= protocol.Newest {
		f.Layout, f.Requires = files.NewestLayout, thisBuild(g.Protocol)
	}
	return f.Encode()
}

// Create writes a node folder durably: who it is, whom it trusts, and a log with
// its genesis record. Only a fresh key may get one: the record is the promise
// that the key has never voted before.
func Create(dir string, g *client.Genesis, id int, key ed25519.PrivateKey) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, fileFormat)); err == nil {
		return advice.Refuse("choose another directory", "%s already holds a node", dir)
	}
	if err := files.WriteKey(filepath.Join(dir, fileKey), key); err != nil {
		return err
	}
	if err := files.WriteFile(filepath.Join(dir, fileGenesis), g.Encode(), 0o644); err != nil {
		return err
	}
	if err := createLog(dir, g, key); err != nil {
		return err
	}
	if err := files.WriteFile(filepath.Join(dir, fileFormat), formatText(g, id), 0o644); err != nil {
		return err
	}
	return errors.Join(storage.SyncDir(storage.Disk(), dir), storage.SyncDir(storage.Disk(), filepath.Dir(filepath.Clean(dir))))
}

func createLog(dir string, g *client.Genesis, key ed25519.PrivateKey) error {
	log, err := storage.OpenLog(storage.LogOptions{Dir: filepath.Join(dir, dirLog)}, true, nil)
	if err != nil {
		return err
	}
	log.Append(genesisRecord(g, key))
	_, err = log.Sync()
	return errors.Join(err, log.Close(false))
}

// folder is an opened node folder.
type folder struct {
	Path      string
	ID        int
	Requires  int // protocol version that FORMAT required at the start
	Genesis   *client.Genesis
	Key       ed25519.PrivateKey
	Address   string          // where the node listens; empty if its key is retired and has no seat left
	Directory *directory.Copy // the loop lock guards it once the node runs
	Founding  *directory.Founding
	Rules     placement.Rules
	Epochs    []*pbft.Closing // that led to the one in which its key became a member's; none: the genesis did
}

// ownFiles is what to do about a folder with files of another.
const ownFiles = "restore the directory's own files"

// openFolder reads and checks everything that says whose folder this is.
func openFolder(dir string) (*folder, error) {
	format, err := files.ReadFormat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if part, err := files.ReadPart(filepath.Join(dir, files.PartFile)); err == nil && part.Role == directory.NodeKey {
			return nil, advice.Refuse("install it with `tagma adopt`", "%s has no genesis yet", dir)
		}
		return nil, advice.Refuse("make one with: tagma init --dir D --nodes N", "%s is not a node directory: it has no %s file", dir, fileFormat)
	}
	switch {
	case errors.Is(err, files.ErrFormatDamaged):
		return nil, advice.Refuse(ownFiles, "%s/%w", dir, err)
	case errors.Is(err, ErrOtherVersion):
		return nil, advice.Refuse("use the release that wrote it", "%s: %w", dir, err)
	case err != nil:
		return nil, err
	}
	if err := checkBuild(dir, format.Requires); err != nil {
		return nil, err
	}
	f := &folder{Path: dir, ID: format.Node, Requires: max(protocol.Oldest, format.Requires.Version)}
	if f.Genesis, err = files.ReadGenesis(filepath.Join(dir, fileGenesis)); err != nil {
		return nil, err
	}
	if format.Cluster != f.Genesis.ID() {
		return nil, advice.Refuse(ownFiles, "%s: %s and %s belong to different clusters or nodes", dir, fileFormat, fileGenesis)
	}
	if f.Key, err = files.ReadKey(filepath.Join(dir, fileKey)); err != nil {
		return nil, err
	}
	if f.Directory, err = files.ReadDirectory(dir, f.Genesis); err != nil {
		return nil, err
	}
	if f.Founding, err = files.Founding(f.Genesis); err != nil {
		return nil, err
	}
	if f.Rules, err = f.Genesis.Rules(); err != nil {
		return nil, err
	}
	f.Epochs = slices.Clone(f.Directory.Epoch.Chain)
	if err = f.identify(); err != nil && !errors.Is(err, ErrNewcomer) {
		return nil, err
	}
	return f, err
}

// identify finds the node's ID and address by its key.
func (f *folder) identify() error {
	dir, public := f.Directory, auth.NewSigner(f.Key).Public()
	node, seat := dir.NodeOf(public), slices.Index(dir.Epoch.Config.Members, public)
	id, founder := f.ID, slices.ContainsFunc(f.Founding.Nodes, func(x directory.Identity) bool { return x.Key == public })
	switch {
	case node != nil && (dir.Version > 0 || seat < 0 && (f.hasDirectory() || len(f.Epochs) == 0)):
		if id = node.ID; !dir.Key(public).Retired {
			f.Address = node.Address
		}
		for _, group := range node.Groups {
			if seats := dir.Groups[group].Seats; f.Address == "" && seats.Of(public) >= 0 {
				f.Address = seats.Members.Nodes[seats.Of(public)].Address
			}
		}
	case seat >= 0 && (f.ID >= 0 || founder):
		if f.Address = dir.Epoch.Members.Nodes[seat].Address; node != nil {
			id = node.ID
		}
	default:
		if node = dir.Node(f.ID); node != nil {
			f.Address = node.Address
		}
		return fmt.Errorf("%s: %w", f.Path, ErrNewcomer)
	}
	switch {
	case dir.Node(f.ID) == nil && founder:
		return advice.Refuse(ownFiles, "%s: %s names node %d, and the genesis has no such node", f.Path, fileFormat, f.ID)
	case f.ID != -1 && id != f.ID:
		return advice.Refuse("restore the right key", "%s/%s is not the key that the genesis names for node %d, but that of node %d", f.Path, fileKey, f.ID, id)
	}
	f.ID = id
	return nil
}

// lastMembers are those of the last epoch that a chain leads to.
func lastMembers(g *client.Genesis, chain []*pbft.Closing) (*placement.Configuration, error) {
	if len(chain) == 0 {
		return g.First()
	}
	return placement.Decode(chain[len(chain)-1].Next)
}

// Why a node does not start.
var (
	// ErrAmnesia says that this key has voted and its log no longer tells how.
	ErrAmnesia = advice.Refuse("if the cluster allows key rotation, `tagma start` and node.Run rejoin under a new key; otherwise leave it off and run: tagma node replace",
		"this replica has lost its voting history and must not vote again with this key")
	// ErrReplaced says that the key is no member's any more.
	ErrReplaced = advice.Refuse("keep its directory until `tagma status` shows all other nodes as ok, then delete it", "this node is no longer a member")
	// ErrRenewed says that this node has a new key. Join begins anew with it.
	ErrRenewed = advice.Refuse("start it again", "this node's key was rotated")
	// errForeignLog says that the log was written under another key, or that the key is damaged.
	errForeignLog = advice.Refuse("restore this node's own "+fileKey+" and log", "the WAL belongs to another cluster or key")
	// ErrNewcomer says that the key is no member's yet. Join waits until it is.
	ErrNewcomer = advice.Refuse("start it with `tagma start` or node.Run, which join the group first", "this node has not joined the group yet")
)

// openLog opens the log and hands every record of a host to replay.
func (f *folder) openLog(fsys storage.FS, replay func(record []byte) error) (log *storage.Log, fresh bool, err error) {
	records, genesis, unbound := 0, f.genesisRecord(), f.genesisRecord()
	clear(unbound[1:][:len(wire.Digest{})]) // Generate does not know the cluster
	log, err = storage.OpenLog(storage.LogOptions{FS: fsys, Dir: filepath.Join(f.Path, dirLog)}, false, func(_ uint64, record []byte) error {
		records++
		if records == 1 {
			if !bytes.Equal(record, genesis) && !bytes.Equal(record, unbound) {
				return fmt.Errorf("%s: %w", f.Path, errForeignLog)
			}
			return nil
		}
		return replay(record)
	})
	if errors.Is(err, storage.ErrNoLog) || errors.Is(err, storage.ErrCorrupt) {
		return nil, false, fmt.Errorf("%s: %w: %w", f.Path, err, ErrAmnesia)
	}
	if err != nil {
		return nil, false, err
	}
	if records == 0 {
		return nil, false, errors.Join(fmt.Errorf("%s: the WAL has no genesis record: %w", f.Path, ErrAmnesia), log.Close(false))
	}
	return log, records == 1, nil
}

// clean reports whether a log that was opened tells all that its key has signed: it was
// closed cleanly, or nothing but Create had it open before.
func clean(log *storage.Log, fresh bool) bool { return fresh && log.Boot() == 2 || log.Closed() }
