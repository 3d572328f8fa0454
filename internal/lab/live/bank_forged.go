package live

import (
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// forger is a client that makes its own manifests, and sends their parts as it likes.
type forger struct {
	bankClient
	key auth.PublicKey
}

func openForger(ctx context.Context, c *testbed.Cluster) (*forger, error) {
	key, err := client.ReadKey(filepath.Join(hostileDir(c), client.KeyFile))
	if err != nil {
		return nil, err
	}
	b, err := openBank(ctx, client.Options{Dir: hostileDir(c), Timeout: patience})
	return &forger{b, auth.NewSigner(key).Public()}, err
}

// forgery is a transaction of two puts in different shards. The first is the coordinator.
type forgery struct {
	twophase.Manifest
	puts [2]kv.Put
}

func (f *forger) forge(puts [2]kv.Put, deadline time.Time) *forgery {
	t := &forgery{twophase.Manifest{Client: f.key, Nonce: [2]uint64{rand.Uint64(), rand.Uint64()}, Deadline: deadline.UnixMilli()}, puts}
	for i, put := range puts {
		t.Parts = append(t.Parts, twophase.Member{Keyspace: f.keyspaceOf(put.Key), Digest: sha256.Sum256(t.part(i).Encode())})
	}
	return t
}

func (t *forgery) part(i int) kv.Txn { return kv.Txn{Then: []kv.Op{t.puts[i]}} }

// send returns nil if the shard has accepted the part, and a kv.Code if it has refused it.
func (f *forger) send(ctx context.Context, t *forgery, part int) error {
	_, err := f.Keyspace(t.Parts[part].Keyspace).Execute(ctx, kv.Prepare{Manifest: t.Encode(), Part: t.part(part)})
	return err
}

func (f *forger) cancel(ctx context.Context, t *forgery) (kv.CancelReply, error) {
	result, err := f.Keyspace(t.Parts[0].Keyspace).Execute(ctx, kv.Cancel{Manifest: t.Encode()})
	reply, _ := result.Reply.(kv.CancelReply)
	return reply, err
}
