package etcdmigrate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/kv"
)

// Names in an etcd database.
const (
	bucketKeys   = "key"
	bucketMeta   = "meta"
	bucketLeases = "lease"
	bucketAuth   = "auth"

	metaCompacted  = "finishedCompactRev"
	metaCompacting = "scheduledCompactRev"

	authEnabled  = "authEnabled"
	authRevision = "authRevision"
)

const revisionKeySize = 8 + 1 + 8

// revisionKey is the key of a change in bucketKeys. That of a delete is followed by 't'.
func revisionKey(revision, sub int64) []byte {
	key := append(binary.BigEndian.AppendUint64(nil, uint64(revision)), '_')
	return binary.BigEndian.AppendUint64(key, uint64(sub))
}

// Snapshot is an open etcd database file.
type Snapshot struct {
	db          *bbolt.DB
	Revision    int64           // current revision of the store
	Compacted   int64           // oldest readable revision; 0 if never compacted
	Leases      map[int64]int64 // TTL in seconds, by lease ID
	AuthEnabled bool
}

// OpenSnapshot opens a file written by `etcdctl snapshot save` or Save, or the file
// member/snap/db of a stopped etcd.
func OpenSnapshot(path string) (*Snapshot, error) {
	f, err := asowner.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	s := &Snapshot{Revision: 1, Leases: map[int64]int64{}}
	err = catchFaults(func() error {
		size, err := verifyChecksum(f)
		if err != nil {
			return err
		}
		if s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second, OpenFile: asowner.OpenFile}); err != nil {
			return err
		}
		return s.db.View(func(tx *bbolt.Tx) error {
			if size < tx.Size() {
				return errors.New("it is truncated")
			}
			if err := verifyBuckets(f, tx, bucketKeys, bucketMeta, bucketLeases, bucketAuth, bucketUsers, bucketRoles); err != nil {
				return err
			}
			return s.readMetadata(tx)
		})
	})
	switch {
	case err == nil:
		return s, nil
	case errors.Is(err, bbolterrors.ErrTimeout):
		return nil, advice.Refuse("stop the etcd that uses it, or import from that etcd with `tagma import etcd --endpoint HOST:PORT`", "%s is in use", path)
	case s.db != nil:
		err = errors.Join(err, s.Close())
	}
	return nil, damaged(path, err)
}

func damaged(path string, cause error) error {
	return advice.Refuse("copy or save the snapshot again", "%s is damaged or is not an etcd snapshot: %w", path, cause)
}

func (s *Snapshot) readMetadata(tx *bbolt.Tx) error {
	keys, meta := tx.Bucket([]byte(bucketKeys)), tx.Bucket([]byte(bucketMeta))
	if keys == nil || meta == nil {
		return errors.New("it lacks etcd's key and meta buckets")
	}
	for _, name := range []string{metaCompacted, metaCompacting} {
		s.Compacted = max(s.Compacted, revisionOf(meta.Get([]byte(name))))
	}
	last, _ := keys.Cursor().Last()
	s.Revision = max(s.Revision, s.Compacted, revisionOf(last))
	if s.Revision > maxRevision {
		return fmt.Errorf("its revision %d is out of range", s.Revision)
	}
	if auth := tx.Bucket([]byte(bucketAuth)); auth != nil {
		s.AuthEnabled = bytes.Equal(auth.Get([]byte(authEnabled)), []byte{1})
	}
	leases := tx.Bucket([]byte(bucketLeases))
	if leases == nil {
		return nil
	}
	return leases.ForEach(func(key, value []byte) error {
		var lease leasepb.Lease
		if proto.Unmarshal(value, &lease) != nil || lease.ID == 0 || lease.TTL > kv.MaxTTL {
			return fmt.Errorf("lease %.8x is corrupt", key)
		}
		s.Leases[lease.ID] = lease.TTL
		return nil
	})
}

// revisionOf reads the revision of a revisionKey, or 0 if it is too short.
func revisionOf(key []byte) int64 {
	if len(key) < revisionKeySize {
		return 0
	}
	return int64(binary.BigEndian.Uint64(key))
}

// Events calls yield with every change in the file, in order.
func (s *Snapshot) Events(yield func(kv.Event) error) error {
	return s.db.View(func(tx *bbolt.Tx) error {
		records := recordCursor{cursor: tx.Bucket([]byte(bucketKeys)).Cursor(), compacted: s.Compacted}
		for {
			if err := catchFaults(records.advance); err != nil {
				return damaged(s.db.Path(), err)
			} else if records.key == nil {
				return nil
			}
			if err := yield(records.event); err != nil {
				return err
			}
		}
	})
}

// recordCursor decodes and validates the records of bucketKeys.
type recordCursor struct {
	cursor    *bbolt.Cursor
	compacted int64
	key       []byte // nil before the first record and after the last
	event     kv.Event
}

func (r *recordCursor) advance() error {
	previous, move := r.key, r.cursor.Next
	if previous == nil {
		move = r.cursor.First
	}
	key, value := move()
	// etcdutl's --bump-revision writes an empty record, and marks its revision as compacted.
	for len(key) == revisionKeySize && len(value) == 0 && revisionOf(key) <= r.compacted {
		key, value = r.cursor.Next()
	}
	if r.key = key; key == nil {
		return nil
	}
	var p mvccpb.KeyValue
	revision := revisionOf(key)
	deleted := len(key) == revisionKeySize+1 && key[revisionKeySize] == 't'
	valid := revision > 1 && bytes.Compare(previous, key) < 0 && proto.Unmarshal(value, &p) == nil && len(p.Key) > 0
	if !valid || !deleted && (p.ModRevision != revision || p.Version < 1 || p.CreateRevision < 1 || p.CreateRevision > revision) {
		return fmt.Errorf("the record after revision %d is corrupt", revisionOf(previous))
	}
	p.ModRevision = revision // a tombstone has none
	r.event = eventOf(&p, deleted)
	return nil
}

func eventOf(p *mvccpb.KeyValue, deleted bool) kv.Event {
	if deleted {
		return kv.Event{Deleted: true, KV: kv.KV{Key: p.Key, Mod: p.ModRevision}}
	}
	return kv.Event{KV: kv.KV{Key: p.Key, Value: p.Value, Create: p.CreateRevision, Mod: p.ModRevision, Version: p.Version, Lease: p.Lease}}
}

// Close closes the file.
func (s *Snapshot) Close() error { return s.db.Close() }
