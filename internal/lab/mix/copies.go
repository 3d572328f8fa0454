package mix

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// The ballast and the copy rate make a copy last for several seconds. Some of the keyspaces are likely to be in the suspect's groups.
const (
	ballastKeyspaces, ballastValues, ballastValueBytes = 8, 16, 64 << 10

	slowCopyRate = "256KiB"
)

// killCopy replaces the suspect, and kills the new node while it copies a group's state.
func (t *turn) killCopy(ctx context.Context) error {
	err := t.addBallast(ctx)
	if err == nil {
		err = t.set(ctx, "copy-rate", slowCopyRate)
	}
	if err == nil {
		err = t.replace(ctx, t.taint())
	}
	if err == nil {
		err = t.awaitCopy(ctx, t.site.suspect)
	}
	if err == nil {
		err = t.site.suspect.restart(nil)
	}
	t.interruptible = false // with the limit left in place, other actions would time out
	if t.mayBe("copy-rate", slowCopyRate) {
		err = errors.Join(err, t.set(ctx, "copy-rate", "0"))
	}
	if err != nil {
		return err
	}
	return t.awaitSettled(ctx)
}

func (t *turn) addBallast(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ballastKeyspaces*callTimeout)
	defer cancel()
	for i := range ballastKeyspaces * ballastValues {
		put := kv.Put{Key: fmt.Append(nil, i), Value: make([]byte, ballastValueBytes)}
		_, _ = rand.Read(put.Value) // it never fails
		if _, _, err := t.client.Keyspace(fmt.Sprint("ballast", i%ballastKeyspaces)).Put(ctx, put); err != nil {
			return err
		}
	}
	return nil
}

// awaitCopy returns once `tagma status` shows a copy by the node.
func (t *turn) awaitCopy(ctx context.Context, n *node) error {
	defer t.start()()
	for end := time.Now().Add(callTimeout); time.Now().Before(end) && async.Sleep(ctx, 200*time.Millisecond); {
		var status struct{ Copies []health.Copy }
		err := json.Unmarshal([]byte(t.tagma(ctx, "status").stdout), &status) // it prints that of an unhealthy cluster too
		if err == nil && slices.ContainsFunc(status.Copies, func(c health.Copy) bool { return c.Node == n.ID }) {
			return nil
		}
	}
	return fmt.Errorf("the status has shown no copy by node %v", n)
}
