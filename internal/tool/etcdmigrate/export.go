package etcdmigrate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"math"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// expiredTTL is the TTL, in seconds, given to a lease that keys refer to but that expired
// before its own TTL could be read. Without a lease those keys would never expire.
const expiredTTL = 60

var allKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}

// Save writes the keys, leases, users and roles of a keyspace as an etcd database followed by its SHA-256, and
// returns the revision of the keys. It uses the temporary file path.part, so that path is never incomplete.
// Unless rootPassword is empty, root has that password in an etcd that is restored from the file.
func Save(ctx context.Context, c *client.Client, path, rootPassword string) (revision int64, err error) {
	outcome.Watch(ctx, path)
	part, err := files.CreatePartial(path)
	if err != nil {
		return 0, err
	}
	db, err := openDatabase(part.File)
	if err != nil {
		part.Discard()
		return 0, err
	}
	if revision, _, err = (Scratch{}).writeSnapshot(ctx, c, db, rootPassword); err == nil {
		err = part.Commit()
	}
	part.Discard() // first, because closing the database would release the lock
	_ = db.Close() // it only unmaps the file now
	return revision, err
}

// Export is Save to a temporary file, which it passes to send.
func (s Scratch) Export(ctx context.Context, c *client.Client, send func(file io.Reader, size int64) error) error {
	db, err := s.open()
	if err != nil {
		return err
	}
	_, size, err := s.writeSnapshot(ctx, c, db, "")
	if err == nil {
		err = send(io.NewSectionReader(db.file, 0, size), size)
	}
	return cmp.Or(err, db.Close())
}

func (s Scratch) writeSnapshot(ctx context.Context, c *client.Client, db *database, rootPassword string) (revision, size int64, err error) {
	if err := db.update(0, createBuckets); err != nil {
		return 0, 0, err
	}
	if err := exportAccounts(ctx, c, db, rootPassword); err != nil {
		return 0, 0, err
	}
	if revision, err = s.writeDatabase(ctx, c, db); err != nil {
		return 0, 0, err
	}
	sum := sha256.New()
	if size, err = io.Copy(sum, io.NewSectionReader(db.file, 0, math.MaxInt64)); err == nil {
		_, err = db.file.WriteAt(sum.Sum(nil), size)
	}
	return revision, size + sha256.Size, err
}

func createBuckets(tx *bbolt.Tx) error {
	for _, name := range []string{bucketKeys, bucketMeta, bucketLeases, "alarm", "cluster", "members", "members_removed", bucketAuth, bucketUsers, bucketRoles} {
		if _, err := tx.CreateBucket([]byte(name)); err != nil {
			return err
		}
	}
	return nil
}

// emptyBuckets returns a change that deletes all records of some buckets.
func emptyBuckets(names ...string) func(*bbolt.Tx) error {
	return func(tx *bbolt.Tx) error {
		for _, name := range names {
			if err := tx.DeleteBucket([]byte(name)); err != nil {
				return err
			}
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		return nil
	}
}

func (s Scratch) writeDatabase(ctx context.Context, c *client.Client, db *database) (revision int64, err error) {
	count, ttls := int64(0), map[int64]int64{}
	write := func(page kv.RangeReply, at int64) error {
		revision = at
		size := 0
		for _, p := range page.KVs {
			size += replaySize(kv.Event{KV: p})
		}
		return db.update(size, func(tx *bbolt.Tx) error {
			for _, p := range page.KVs {
				if err := putRecord(tx, bucketKeys, revisionKey(p.Mod, count), recordOf(p)); err != nil {
					return err
				}
				count++
				if p.Lease != 0 {
					ttls[p.Lease] = expiredTTL
				}
			}
			return nil
		})
	}
	// The detour through a second file is needed only if a compaction overtakes the read.
	if err = c.Pages(ctx, kv.Range{Interval: allKeys}, write); errors.Is(err, kv.CodeCompacted) {
		clear(ttls)
		if err = db.update(0, emptyBuckets(bucketKeys)); err == nil {
			err = s.Pages(ctx, []*client.Client{c}, allKeys, write)
		}
	}
	if err == nil {
		err = readTTLs(ctx, c, ttls)
	}
	if err != nil {
		return 0, err
	}
	return revision, db.update(0, func(tx *bbolt.Tx) error {
		for id, ttl := range ttls {
			// RemainingTTL stays unset: etcd would renew the lease by that time, not by its TTL.
			if err := putRecord(tx, bucketLeases, binary.BigEndian.AppendUint64(nil, uint64(id)), &leasepb.Lease{ID: id, TTL: ttl}); err != nil {
				return err
			}
		}
		meta, at, one := tx.Bucket([]byte(bucketMeta)), revisionKey(revision, 0), binary.BigEndian.AppendUint64(nil, 1)
		return cmp.Or(meta.Put([]byte(metaCompacted), at), meta.Put([]byte(metaCompacting), at),
			meta.Put([]byte("consistent_index"), one), meta.Put([]byte("term"), one))
	})
}

func putRecord(tx *bbolt.Tx, bucket string, key []byte, record proto.Message) error {
	value, err := proto.Marshal(record)
	if err != nil {
		return err
	}
	return tx.Bucket([]byte(bucket)).Put(key, value)
}

// readTTLs stores the granted TTL of every lease of the keyspace in ttls.
func readTTLs(ctx context.Context, c *client.Client, ttls map[int64]int64) error {
	for after, more := int64(0), true; more; {
		result, err := c.Execute(ctx, kv.Leases{After: after})
		if err != nil {
			return err
		}
		reply := result.Reply.(kv.LeasesReply)
		for _, id := range reply.IDs {
			after = id
			if lease, err := c.Execute(ctx, kv.TimeToLive{ID: id}); err == nil {
				ttls[id] = lease.Reply.(kv.LeaseReply).TTL
			} else if !errors.Is(err, kv.CodeLeaseNotFound) {
				return err
			}
		}
		more = reply.More
	}
	return nil
}
