package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// Join makes a folder ready to start that cannot start as it is, and waits for
// the group as long as ctx allows. Start's error says which it is:
//
//   - ErrNewcomer: an operator has made the folder for a new member. Join waits
//     until the group has taken it in.
//   - ErrRenewed: its new key has taken the place of the old one.
//   - ErrAmnesia: the log is lost. Where the genesis allows it, Join makes a new
//     key, has the group put it in the place of the old one, and gives the node
//     a fresh log: it comes back as a newcomer (docs/internals/protocol/membership.md#recovery).
//
// Join may be interrupted at any point and called again. Run calls it as needed.
func Join(ctx context.Context, o Options) error { return join(ctx, o, func(*keyRefusal) {}) }

// join is Join. After each failed request for a new key it calls failed, with nil unless that was refused.
func join(ctx context.Context, o Options, failed func(*keyRefusal)) error {
	if err := files.CheckServed(o.Dir); err != nil {
		return err
	}
	lock, err := storage.LockDir(storage.Disk(), o.Dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	f, err := openFolder(o.Dir)
	if f != nil {
		if err := checkTrust(o, f.confirmedAt()); err != nil {
			return err
		}
		f.learn()
	}
	_, begun := os.Stat(filepath.Join(o.Dir, fileNextKey))
	switch {
	case begun == nil && f != nil: // it was interrupted
	case errors.Is(err, ErrNewcomer):
		// Or a member whose key file is damaged: its log knows the true key.
		log, records, err := f.OpenWAL(storage.Disk())
		if errors.Is(err, datadir.ErrForeignWAL) {
			return err
		}
		if err == nil {
			logRepairs(o.Log, log)
			err = log.Close(datadir.Clean(log, records)) // nothing is signed here
		}
		if err != nil && !errors.Is(err, ErrAmnesia) { // of that the start tells
			return err
		}
		o.Log.Info("waiting until this node is a member", "node", f.ID)
		return f.awaitListed(ctx, f.Key, o)
	case err != nil:
		return err
	case !f.Genesis.Renewal:
		return fmt.Errorf("%s: %w", o.Dir, ErrAmnesia)
	}
	if err := f.refuseDuplicate(ctx); err != nil {
		return err
	}
	next, err := f.nextKey()
	if err != nil {
		return err
	}
	o.Log.Info("this node comes back under a new key", "node", f.ID)
	if begun == nil { // the group may have done it, and may not know the old key any more
		asking, cancel := context.WithTimeout(ctx, 2*time.Second)
		err = f.awaitListed(asking, next, o)
		cancel()
	}
	if begun != nil || err != nil {
		err = f.renew(ctx, next, o, failed)
	}
	if err != nil {
		return err
	}
	return f.adoptKey(next)
}

// adoptKey gives the directory the key that the group has accepted, and a fresh log.
func (f *folder) adoptKey(next ed25519.PrivateKey) error {
	// From here on the old key is no member's: a fresh log can do no harm. The
	// log names the new key, so that a crash before the last step begins anew.
	// The rows are compared with what the group certifies.
	for _, dir := range []string{dirLog, dirForgetful} {
		if err := asowner.RemoveAll(filepath.Join(f.Path, dir)); err != nil {
			return err
		}
	}
	if err := datadir.CreateWAL(f.Path, f.Genesis.ID(), next); err != nil {
		return err
	}
	if err := asowner.Rename(filepath.Join(f.Path, fileNextKey), filepath.Join(f.Path, fileKey)); err != nil {
		return err
	}
	// Before it votes: else a power loss brings the last step back, which would
	// begin anew and forget the votes.
	return storage.SyncDir(storage.Disk(), f.Path)
}

// learn adds the epochs that the rows know of, if they can be read: the others may all
// have new keys since this node got its own.
func (f *folder) learn() {
	cfg, err := f.Genesis.Config()
	dir := filepath.Join(f.Path, dirRows)
	if _, none := os.Stat(dir); err != nil || none != nil {
		return
	}
	rows, err := storage.OpenPebble(storage.Disk(), dir, storage.PebbleOptions{})
	if err != nil {
		return
	}
	defer rows.Close()
	f.extend(cfg, rows, math.MaxUint64)
}

// extend adds the epochs after those that the folder knows, up to one, given the first, and
// reports whether there are any. A client verifies each.
func (f *folder) extend(first *message.Config, rows host.Store, last uint64) bool {
	next := *first
	next.Epoch += uint64(len(f.Epochs))
	later := host.ReadClosings(&next, rows)
	later = later[:min(uint64(len(later)), max(last, next.Epoch)-next.Epoch)]
	f.Epochs = append(f.Epochs, later...)
	return len(later) > 0
}

// nextKey is the key that this node wants; it is made once.
func (f *folder) nextKey() (ed25519.PrivateKey, error) {
	path := filepath.Join(f.Path, fileNextKey)
	key, err := files.ReadKey(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	if _, key, err = ed25519.GenerateKey(nil); err != nil {
		return nil, err
	}
	return key, files.WriteKey(path, key)
}

// open is a client of the cluster's own keyspace with a node's key.
func (f *folder) open(key ed25519.PrivateKey, o Options) (*client.Client, error) {
	return client.Open(f.clientOptions(key, o))
}

func (f *folder) clientOptions(key ed25519.PrivateKey, o Options) client.Options {
	return client.Options{Genesis: f.Genesis, Epochs: f.Epochs, Addresses: o.Addresses, Key: key, Keyspace: string(pbft.ClusterKeyspace)}
}

// renew has the group put the key next in the place of this node's.
func (f *folder) renew(ctx context.Context, next ed25519.PrivateKey, o Options, failed func(*keyRefusal)) error {
	c, err := f.open(f.Key, o)
	if err != nil {
		return err
	}
	defer c.Close()
	wanted, told := auth.NewSigner(next), ""
	for pause := time.Second; ; {
		trying, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := f.rotate(trying, c, wanted)
		cancel()
		if refusal := f.unserved(err); refusal != nil {
			return refusal
		}
		if err != nil && f.retired(ctx, wanted.Public(), o) {
			return fmt.Errorf("%s: %w", f.Path, f.whyRetired())
		}
		if err == nil { // group 0 has yet to allow it, and something may come in between
			asking, cancel := context.WithTimeout(ctx, 10*time.Second)
			err = f.awaitListed(asking, next, o)
			if cancel(); err == nil || ctx.Err() != nil {
				return err
			}
		}
		refusal, _ := errors.AsType[*keyRefusal](err)
		failed(refusal)
		if text := err.Error(); text != told {
			told = text
			o.Log.Warn("the group has not accepted the new key yet; retrying", "error", err)
		}
		asking, cancel := context.WithTimeout(ctx, 2*time.Second) // it may have, and not know the old key any more
		err = f.awaitListed(asking, next, o)
		cancel()
		if err == nil {
			return nil
		}
		if !async.Sleep(ctx, pause) { // another change may have come first, or too few nodes run
			return err
		}
		if err := f.refuseDuplicate(ctx); err != nil { // the original may be back by now
			return err
		}
	}
}

// chain is what the host of a newcomer needs to know of the epochs before its first. One
// with a fresh log goes on to the newest at once: the others may have new keys since. Later
// it has those in its log, as a member since the genesis has all.
func (f *folder) chain(fresh bool) []*message.Closing {
	key := auth.NewSigner(f.Key).Public()
	if first, err := f.Genesis.First(); err == nil && slices.Contains(first.Keys(), key) {
		return nil
	}
	for i, x := range f.Epochs {
		if conf, err := placement.Decode(x.Next); err == nil && !fresh && slices.Contains(conf.Keys(), key) {
			return f.Epochs[:i+1]
		}
	}
	return f.Epochs
}

// inFirstGroup reports whether the key is or was a member of group 0.
func (f *folder) inFirstGroup() bool {
	key := auth.NewSigner(f.Key).Public()
	for cfg := f.Directory.Epoch.Config; cfg != nil; cfg = cfg.Before {
		if slices.Contains(cfg.Members, key) {
			return true
		}
	}
	return false
}
