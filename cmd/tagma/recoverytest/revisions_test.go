//go:build unix

package recoverytest

import (
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// write increments a keyspace's counter, and returns the revision.
func (c *cluster) write(x *client.Client, keyspace string) int64 {
	c.Helper()
	_, revision, err := x.Keyspace(keyspace).Put(c.Context(), kv.Put{Key: counterKey, Value: []byte(keyspace)})
	c.check(err)
	return revision
}

// requireGap writes to a keyspace whose writes up to a revision are lost. No revision
// may be used again, and those who have seen the last one must be told.
func (c *cluster) requireGap(x *client.Client, keyspace string, lost int64) {
	c.Helper()
	if revision := c.write(x, keyspace); revision < lost+1_000_000 {
		c.Errorf("keyspace %s had reached revision %d, and now uses %d", keyspace, lost, revision)
	}
	k := x.Keyspace(keyspace)
	if _, _, err := k.Range(c.Context(), kv.Range{Interval: kv.Interval{Key: counterKey}, Revision: lost}); !errors.Is(err, kv.CodeCompacted) {
		c.Errorf("keyspace %s: a read at a lost revision gives %v", keyspace, err)
	}
	for r, err := range k.Watch(c.Context(), kv.Interval{Key: counterKey}, client.WatchOptions{From: lost + 1}) {
		if !errors.Is(err, kv.CodeCompacted) {
			c.Errorf("keyspace %s: a resumed watch gives %+v, %v", keyspace, r, err)
		}
		break
	}
}

// requireHistory requires that the counter's first write is still readable at its revision.
func (c *cluster) requireHistory(x *client.Client, keyspace string) {
	c.Helper()
	reply, _, err := x.Keyspace(keyspace).Range(c.Context(), kv.Range{Interval: kv.Interval{Key: counterKey}, Revision: 2})
	if err != nil || len(reply.KVs) != 1 || reply.KVs[0].Mod != 2 {
		c.Errorf("keyspace %s has %+v at revision 2: %v", keyspace, reply.KVs, err)
	}
}
