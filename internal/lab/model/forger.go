package model

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// Forger is a client that makes its own manifests, and sends their parts as it likes.
type Forger struct {
	client *client.Client
	key    auth.PublicKey
}

// NewForger returns one that uses c, whose key is in keyDir.
func NewForger(c *client.Client, keyDir string) (Forger, error) {
	key, err := client.ReadKey(filepath.Join(keyDir, client.KeyFile))
	if err != nil {
		return Forger{}, err
	}
	return Forger{c, auth.NewSigner(key).Public()}, nil
}

// Forgery is a transaction of two puts in different shards. The first is the coordinator.
type Forgery struct {
	twophase.Manifest
	Puts [2]kv.Put
}

// Forge makes a transaction for the shards of a table, as far as the client knows them.
func (f Forger) Forge(table *client.Table, puts [2]kv.Put, deadline time.Time) *Forgery {
	t := &Forgery{twophase.Manifest{Client: f.key, Nonce: [2]uint64{rand.Uint64(), rand.Uint64()}, Deadline: deadline.UnixMilli()}, puts}
	for i, put := range puts {
		shard := table.ShardOf(put.Key)
		t.Parts = append(t.Parts, twophase.Member{Keyspace: table.Keyspaces()[shard], Digest: sha256.Sum256(t.Part(i).Encode())})
	}
	return t
}

// Part returns the operations of one shard.
func (t *Forgery) Part(i int) kv.Txn { return kv.Txn{Then: []kv.Op{t.Puts[i]}} }

// Send returns nil if the shard has accepted the part, and a kv.Code if it has refused it.
func (f Forger) Send(ctx context.Context, t *Forgery, part int) error {
	_, err := f.client.Keyspace(t.Parts[part].Keyspace).Execute(ctx, kv.Prepare{Manifest: t.Encode(), Part: t.Part(part)})
	return err
}

// Cancel asks the coordinator to abort the transaction.
func (f Forger) Cancel(ctx context.Context, t *Forgery) (kv.CancelReply, error) {
	result, err := f.client.Keyspace(t.Parts[0].Keyspace).Execute(ctx, kv.Cancel{Manifest: t.Encode()})
	reply, _ := result.Reply.(kv.CancelReply)
	return reply, err
}

// IsRefusal reports whether the store has answered with an error.
func IsRefusal(err error) bool {
	_, refused := errors.AsType[kv.Code](err)
	return refused
}

// GroupOf returns the group that last served a key's shard to the table's client.
func GroupOf(t *client.Table, key []byte) uint64 {
	route, err := t.Route(kv.Key(key))
	if err != nil {
		panic(err) // one key has one route
	}
	return route.Config().Group
}

// KeysApart fills keys with new ones that have a prefix. If it can, it takes each from another group
// than the one before, and otherwise from another shard.
func KeysApart(t *client.Table, prefix string, keys [][]byte) {
	const tries = 64
	for k := range keys {
		for try := range 2 * tries {
			keys[k] = fmt.Appendf(nil, "%s/%d.%d", prefix, k, try)
			if k == 0 || GroupOf(t, keys[k]) != GroupOf(t, keys[k-1]) || try >= tries && t.ShardOf(keys[k]) != t.ShardOf(keys[k-1]) {
				break
			}
		}
	}
}
