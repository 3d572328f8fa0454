package datadir

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// Names in a data directory, besides those of package files.
const (
	WALDir      = "log"
	RowsDir     = "rows"
	DamagedDir  = "rows-damaged" // beside RowsDir: the damaged store that was replaced last
	GroupsDir   = "groups"       // has a directory for each group but group 0, whose files are in the node's own
	PIDFile     = "pid"
	NextKeyFile = "next.pem" // the key that is to take the place of key.pem

	EvidenceDir    = "evidence"    // in a group's directory: one file for each item, named by its ID
	AccusationsDir = "accusations" // one file for each accused node
)

// AccusationFile returns the name of the file in AccusationsDir that accuses a node.
func AccusationFile(node int) string { return "node-" + strconv.Itoa(node) }

// GroupDir returns the directory with a group's rows and evidence. That of group 0 is the
// node's own and contains all others, so it must not be deleted or renamed for the group.
func GroupDir(node string, group uint64) string {
	if group == 0 {
		return node
	}
	return filepath.Join(node, GroupsDir, strconv.FormatUint(group, 10))
}

// RecordGenesis is the kind of the node's own log record: the first of a log,
// carried over every cut. It holds the cluster id and the node's key.
const RecordGenesis = 0xff

func genesisRecord(cluster wire.Digest, key ed25519.PrivateKey) []byte {
	public := auth.NewSigner(key).Public()
	return slices.Concat([]byte{RecordGenesis}, cluster[:], public[:])
}

// GenesisRecord returns the first record of the node's WAL.
func (f *Dir) GenesisRecord() []byte { return genesisRecord(f.Genesis.ID(), f.Key) }

// FormatText returns the content of a new node's FORMAT file.
func FormatText(g *client.Genesis, id int) []byte {
	f := files.Format{Layout: files.FirstLayout, Cluster: g.ID(), Node: id}
	if g.Protocol > protocol.Oldest && g.Protocol <= protocol.Newest {
		f.Layout, f.Requires = files.NewestLayout, ThisBuild(g.Protocol)
	}
	return f.Encode()
}

// Create writes a node folder durably: who it is, whom it trusts, and a log with
// its genesis record. Only a fresh key may get one: the record is the promise
// that the key has never voted before.
func Create(dir string, g *client.Genesis, id int, key ed25519.PrivateKey) error {
	if err := asowner.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, files.FormatFile)); err == nil {
		return advice.Refuse("choose another directory", "%s already holds a node", dir)
	}
	if err := files.WriteKey(filepath.Join(dir, files.KeyFile), key); err != nil {
		return err
	}
	if err := files.WriteFile(filepath.Join(dir, files.GenesisFile), g.Encode(), 0o644); err != nil {
		return err
	}
	if err := CreateWAL(dir, g.ID(), key); err != nil {
		return err
	}
	if err := files.WriteFile(filepath.Join(dir, files.FormatFile), FormatText(g, id), 0o644); err != nil {
		return err
	}
	return errors.Join(storage.SyncDir(storage.Disk(), dir), storage.SyncDir(storage.Disk(), filepath.Dir(filepath.Clean(dir))))
}

func walOptions(fsys storage.FS, dir string) storage.LogOptions {
	return storage.LogOptions{FS: fsys, Dir: filepath.Join(dir, WALDir), SegmentBytes: files.WALSegmentBytes, Repairable: true}
}

// CreateWAL creates the empty WAL of a key that has never voted. cluster is zero if it is not known yet.
func CreateWAL(dir string, cluster wire.Digest, key ed25519.PrivateKey) error {
	log, err := storage.OpenLog(walOptions(storage.Disk(), dir), true, nil)
	if err != nil {
		return err
	}
	log.Append(genesisRecord(cluster, key))
	_, err = log.Sync()
	return errors.Join(err, log.Close(false))
}

// Dir is an opened data directory.
type Dir struct {
	Path      string
	ID        int
	Requires  int // protocol version that FORMAT required at the start
	Genesis   *client.Genesis
	Key       ed25519.PrivateKey
	Address   string          // where the node listens; empty if its key is retired and has no seat left
	Directory *directory.Copy // the loop lock guards it once the node runs
	Founding  *directory.Founding
	Rules     placement.Rules
	Epochs    []*message.Closing // that led to the one in which its key became a member's; none: the genesis did

	RequiresMachine int // like Requires, for the version of the machine
}

// ownFiles is what to do about a folder with files of another.
const ownFiles = "restore the directory's own files"

// Open reads and checks everything that says whose folder this is. With
// ErrNewcomer it also returns the directory.
func Open(dir string) (*Dir, error) {
	format, err := files.ReadFormat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if part, err := files.ReadPart(filepath.Join(dir, files.PartFile)); err == nil && part.Role == directory.NodeKey {
			return nil, advice.Refuse("install it with `tagma adopt`", "%s has no genesis yet", dir)
		}
		return nil, advice.Refuse("make one with: tagma init --dir D --nodes N", "%s is not a node directory: it has no %s file", dir, files.FormatFile)
	}
	switch {
	case errors.Is(err, files.ErrFormatDamaged):
		return nil, advice.Refuse(ownFiles, "%s/%w", dir, err)
	case errors.Is(err, protocol.ErrOtherVersion):
		return nil, advice.Refuse("use the release that wrote it", "%s: %w", dir, err)
	case err != nil:
		return nil, err
	}
	if err := checkBuild(dir, format.Requires); err != nil {
		return nil, err
	}
	f := &Dir{Path: dir, ID: format.Node, Requires: max(protocol.Oldest, format.Requires.Version), RequiresMachine: max(1, format.Requires.Machine)}
	if f.Genesis, err = files.ReadGenesis(filepath.Join(dir, files.GenesisFile)); err != nil {
		return nil, err
	}
	if format.Cluster != f.Genesis.ID() {
		return nil, advice.Refuse(ownFiles, "%s: %s and %s belong to different clusters or nodes", dir, files.FormatFile, files.GenesisFile)
	}
	if f.Key, err = files.ReadKey(filepath.Join(dir, files.KeyFile)); err != nil {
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
func (f *Dir) identify() error {
	dir, public := f.Directory, auth.NewSigner(f.Key).Public()
	node, seat := dir.NodeOf(public), slices.Index(dir.Epoch.Config.Members, public)
	id, founder := f.ID, slices.ContainsFunc(f.Founding.Nodes, func(x directory.Identity) bool { return x.Key == public })
	switch {
	case node != nil && (dir.Version > 0 || seat < 0 && (f.HasDirectory() || len(f.Epochs) == 0)):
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
		return advice.Refuse(ownFiles, "%s: %s names node %d, and the genesis has no such node", f.Path, files.FormatFile, f.ID)
	case f.ID != -1 && id != f.ID:
		return advice.Refuse("restore the right key", "%s/%s is not the key that the genesis names for node %d, but that of node %d", f.Path, files.KeyFile, f.ID, id)
	}
	f.ID = id
	return nil
}

// HasDirectory reports whether the cluster is known to run protocol 2 or later.
func (f *Dir) HasDirectory() bool {
	return protocol.Has(f.Genesis.Protocol, protocol.Directory) || f.Directory.Version > 0 || f.ID < 0 || f.ID >= len(f.Genesis.Nodes)
}

// LastMembers are those of the last epoch that a chain leads to.
func LastMembers(g *client.Genesis, chain []*message.Closing) (*placement.Configuration, error) {
	if len(chain) == 0 {
		return g.First()
	}
	return placement.Decode(chain[len(chain)-1].Next)
}

// Why a directory cannot be used as it is.
var (
	// ErrAmnesia says that this key has voted and its log no longer tells how.
	ErrAmnesia = advice.Refuse("if the cluster allows key rotation, `tagma start` and node.Run rejoin under a new key; otherwise leave it off and run: tagma node replace",
		"this replica has lost its voting history and must not vote again with this key")
	// ErrForeignWAL says that the log was written under another key, or that the key is damaged.
	ErrForeignWAL = advice.Refuse("restore this node's own "+files.KeyFile+" and log", "the WAL belongs to another cluster or key")
	// ErrNewcomer says that the key is no member's yet. Join waits until it is.
	ErrNewcomer = advice.Refuse("start it with `tagma start` or node.Run, which join the group first", "this node has not joined the group yet")
)

// Records are those of a WAL after its genesis record, oldest first.
type Records [][]byte

// Replay is a host.Recovery's Records.
func (r Records) Replay(yield func([]byte) error) (err error) {
	for i := 0; i < len(r) && err == nil; i++ {
		err = yield(r[i])
	}
	return err
}

// OpenWAL opens the log and reads its records. If it is beyond repair, the error comes with
// the records before the damage.
func (f *Dir) OpenWAL(fsys storage.FS) (log *storage.Log, records Records, err error) {
	begun, genesis, unbound := false, f.GenesisRecord(), genesisRecord(wire.Digest{}, f.Key) // Generate does not know the cluster
	rotating := false
	log, err = storage.OpenLog(walOptions(fsys, f.Path), false, func(_ uint64, record []byte) error {
		switch {
		case rotating: // the next key may have voted, and finishing the rotation would delete its log
			return fmt.Errorf("%s: %w", f.Path, ErrForeignWAL)
		case begun:
			records = append(records, bytes.Clone(record))
		case bytes.Equal(record, genesis), bytes.Equal(record, unbound):
		case f.namesNextKey(record):
			rotating = true
		default:
			return fmt.Errorf("%s: %w", f.Path, ErrForeignWAL)
		}
		begun = true
		return nil
	})
	if errors.Is(err, storage.ErrNoLog) || errors.Is(err, storage.ErrCorrupt) {
		return nil, records, fmt.Errorf("%s: %w: %w", f.Path, err, ErrAmnesia)
	}
	if err != nil {
		return nil, nil, err
	}
	if !begun {
		return nil, nil, errors.Join(fmt.Errorf("%s: the WAL has no genesis record: %w", f.Path, ErrAmnesia), log.Close(false))
	}
	if rotating {
		return nil, nil, errors.Join(fmt.Errorf("%s: a key rotation was interrupted: %w", f.Path, ErrAmnesia), log.Close(false))
	}
	return log, records, nil
}

// namesNextKey reports whether a record is the genesis record of the key in NextKeyFile.
func (f *Dir) namesNextKey(record []byte) bool {
	next, err := files.ReadKey(filepath.Join(f.Path, NextKeyFile))
	return err == nil && bytes.Equal(record, genesisRecord(f.Genesis.ID(), next))
}

// Clean reports whether a log that was opened tells all that its key has signed: it was
// closed cleanly, or nothing but Create had it open before.
func Clean(log *storage.Log, records Records) bool {
	return len(records) == 0 && log.Boot() == 2 || log.Closed()
}
