package model

import (
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// abandonedFor is the time from an abandoned part to its deadline, nearly the most that is accepted.
const abandonedFor = 9 * time.Second

// Abandon sends the part of c's keyspace in a transaction, and neither the other parts nor a Cancel.
// The first keyspace is the coordinator, and keyDir has c's key. It returns nil if the part has its locks.
func Abandon(ctx context.Context, c *client.Client, keyDir string, part kv.Txn, keyspaces ...string) error {
	key, err := client.ReadKey(filepath.Join(keyDir, client.KeyFile))
	if err != nil {
		return err
	}
	m := twophase.Manifest{Client: auth.NewSigner(key).Public(), Nonce: [2]uint64{rand.Uint64(), rand.Uint64()}, Deadline: time.Now().Add(abandonedFor).UnixMilli()}
	for _, name := range keyspaces {
		m.Parts = append(m.Parts, twophase.Member{Keyspace: name, Digest: sha256.Sum256(part.Encode())})
	}
	_, err = c.Execute(ctx, kv.Prepare{Manifest: m.Encode(), Part: part})
	return err
}
