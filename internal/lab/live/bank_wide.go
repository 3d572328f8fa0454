package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

// guard gives a keyspace the user root, and one who may only read the key "price".
func (t *fairnessTrial) guard(ctx context.Context, keyspace string) (root, viewer *client.Client, _ error) {
	const password = "secret"
	for _, line := range []string{"user add root", "user grant-role root root", "user add viewer", "role add view",
		"role grant-permission view read price", "user grant-role viewer view", "auth enable"} {
		if _, err := t.cluster.Tagma(ctx, strings.NewReader(password+"\n"), strings.Fields(line+" --timeout 1m --keyspace "+keyspace)...); err != nil {
			return nil, nil, err
		}
	}
	c := t.Keyspace(keyspace)
	rootLogin, noRoot := c.Login(ctx, "root", password)
	viewerLogin, noViewer := c.Login(ctx, "viewer", password)
	return c.AsLogin("root", rootLogin), c.AsLogin("viewer", viewerLogin), cmp.Or(noRoot, noViewer)
}

// wide has writers span keyspaces, in each of which a user who may only read takes places and abandons parts.
func (t *fairnessTrial) wide(ctx context.Context) error {
	keyspaces, key := []string{"a", "b", "c", "d", "e", "f"}, []byte("price")
	var parts []client.Part
	var viewers []*client.Client
	for _, name := range keyspaces {
		root, viewer, err := t.guard(ctx, name)
		if err != nil {
			return err
		}
		parts, viewers = append(parts, root.Part(kv.Txn{Then: []kv.Op{kv.Put{Key: key}}})), append(viewers, viewer)
	}
	writers := workload{callers: 3, timeout: honestTimeout, call: func(ctx context.Context, _, _ int) error {
		_, err := t.Transact(ctx, parts...)
		return err
	}}
	control := writers.run(ctx, controlTime)
	beside, hostile := writers.runBeside(ctx, 12*time.Second, workload{callers: len(viewers), timeout: patience, pause: 200 * time.Millisecond, call: func(ctx context.Context, i, _ int) error {
		_, err := viewers[i].Execute(ctx, kv.Queue{Ticket: rand.Uint64() | 1, Reads: [][]byte{key}})
		return errors.Join(err, model.Abandon(ctx, viewers[i], filepath.Join(t.cluster.Dir, "client"), kv.Txn{Then: []kv.Op{kv.Range{Interval: kv.Key(key)}}}, keyspaces[i], "elsewhere"))
	}})
	if hostile.succeeded == 0 {
		return fmt.Errorf("no part was accepted, so no lock was abandoned: %w", hostile.lastError)
	}
	return t.judgeWriters(t.name, control, beside, hostile, 0.25)
}
