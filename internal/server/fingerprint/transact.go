package fingerprint

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// transact orders operations that version 3 adds. One transaction commits in a shard and the
// workload's keyspace, and a second keeps its lock in the shard.
func (r *replica) transact() {
	header := shard.Header{Table: shard.Table{Home: "fingerprint/tables/t/", ID: "aaaaaaaaaaaa", Roots: 1}}
	root, part := header.RootNames()[0], kv.Txn{Then: []kv.Op{kv.Put{Key: []byte("part")}}}
	digest := sha256.Sum256(part.Encode())
	prepare := func(nonce uint64) []byte {
		m := twophase.Manifest{Client: r.Public(), Nonce: [2]uint64{nonce}, Deadline: r.wall + twophase.Window,
			Parts: []twophase.Member{{Keyspace: root, Digest: digest}, {Keyspace: string(keyspace), Digest: digest}}}
		return kv.Prepare{Manifest: m.Encode(), Part: part}.Encode()
	}
	first, second := prepare(1), prepare(2)
	r.order([]byte(root), kv.InitShard{Header: header.Encode()}.Encode(), kv.Skip{Revision: 10}.Encode(), first, second)
	r.order(keyspace, first)
	r.order([]byte(root), second, kv.Pause{Token: 1}.Encode(), kv.InShard{Op: kv.Barrier{Keys: kv.Key([]byte("part"))}}.Encode())
}

// pinLease leaves a shard with a lease that has a reach, and that a part has pinned.
func (r *replica) pinLease() {
	header := shard.Header{Table: shard.Table{Home: "fingerprint/tables/leases/", ID: "aaaaaaaaaaaa", Roots: 1}}
	root, key := header.RootNames()[0], []byte("leased")
	part := kv.Txn{Compares: []kv.Compare{kv.Absent(key)}}
	m := twophase.Manifest{Client: r.Public(), Deadline: r.wall + twophase.Window,
		Parts: []twophase.Member{{Keyspace: root, Digest: sha256.Sum256(part.Encode())}, {Keyspace: string(keyspace)}}}
	r.order([]byte(root), kv.InitShard{Header: header.Encode()}.Encode(), kv.TableLease{Op: kv.Grant{ID: 1, TTL: kv.MinTTL}}.Encode(),
		kv.Put{Key: key, Lease: 1}.Encode(), kv.Prepare{Manifest: m.Encode(), Part: part}.Encode())
}

// readLightly reads a key that transact has written, in each way that takes no lock.
func (r *replica) readLightly() {
	get := kv.Range{Interval: kv.Key([]byte("part"))}
	part := kv.Txn{Then: []kv.Op{get}}
	r.order(keyspace, kv.ReadPart{Part: part}.Encode(), kv.ReadPart{Part: part, Since: 1}.Encode(), kv.Scan{Op: get}.Encode())
}
