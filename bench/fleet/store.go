package fleet

import (
	"context"
	"time"
)

const (
	// TTL is that of each host's lease.
	TTL = 15 * time.Second

	sharedPrefix = "/fleet/shared/"
	sharedKey    = sharedPrefix + "policy" // its versions number the changes
	hostPrefix   = "/fleet/hosts/"
	valueBytes   = 128
)

// Access says how one host reaches the servers.
type Access struct {
	Name      string
	Servers   []string // HOST:PORT, by Tagma's node ID or etcd's member
	ClientDir string   // of Tagma; empty for etcd
	TLSDir    string   // of etcd; empty for no TLS
}

// store is one host's client. Only keep and watch take longer than the client's timeout.
type store interface {
	grant(ctx context.Context) (lease int64, err error)
	// keep renews a lease until ctx ends or the lease may have expired.
	keep(ctx context.Context, lease int64) error
	put(ctx context.Context, key string, value []byte, lease int64) error
	get(ctx context.Context, key string) ([]byte, error)
	list(ctx context.Context, prefix string) (entries []entry, revision int64, err error)
	// watch reports the version in each event of the shared prefix, until ctx ends or it fails.
	watch(ctx context.Context, from int64, seen func(version int64)) error
	close()
}

type entry struct {
	key            string
	version, lease int64
}

func (a Access) open() (store, error) {
	if a.ClientDir != "" {
		return openTagma(a)
	}
	return openEtcd(a)
}

// sharedVersion lists the shared prefix.
func sharedVersion(ctx context.Context, s store) (version, revision int64, err error) {
	entries, revision, err := s.list(ctx, sharedPrefix)
	if len(entries) > 0 {
		version = entries[0].version
	}
	return version, revision, err
}
