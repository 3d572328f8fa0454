package gateway

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/kv"
)

// WriteSnapshot writes the keys and leases of a keyspace to a new or empty file in etcd's
// format, and returns their revision. Both etcdutl and `tagma restore` read the file. It also has
// the users, the roles and the authentication state, but no passwords, which etcd stores differently.
func WriteSnapshot(ctx context.Context, c *client.Client, path string) (revision int64, err error) {
	return etcdmigrate.WriteSnapshot(ctx, c, path)
}

// Snapshot is an open etcd database file.
type Snapshot struct {
	file      *etcdmigrate.Snapshot
	Revision  int64           // current revision of the store
	Compacted int64           // oldest readable revision; 0 if never compacted
	Leases    map[int64]int64 // TTL in seconds, by lease ID
}

// OpenSnapshot opens a file written by `etcdctl snapshot save` or `tagma snapshot save`, or
// the file member/snap/db of a stopped etcd.
func OpenSnapshot(path string) (*Snapshot, error) {
	s, err := etcdmigrate.OpenSnapshot(path)
	if err != nil {
		return nil, err
	}
	return &Snapshot{file: s, Revision: s.Revision, Compacted: s.Compacted, Leases: s.Leases}, nil
}

// Events calls yield with every change in the file, in order.
func (s *Snapshot) Events(yield func(kv.Event) error) error { return s.file.Events(yield) }

// Close closes the file.
func (s *Snapshot) Close() error { return s.file.Close() }
