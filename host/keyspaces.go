package host

import (
	"bytes"
	"crypto/sha256"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/control"
	"github.com/tagma-db/tagma/internal/space"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// One step of deleting a keyspace ends at whichever of these it reaches first.
const (
	deleteRows  = 8192
	deleteBytes = 8 << 20
)

// internalHashes are those of the due index and the cluster keyspace.
var internalHashes = [2]wire.Digest{sha256.Sum256(nil), sha256.Sum256(pbft.ClusterKeyspace)}

func isInternal(hash wire.Digest) bool { return hash == internalHashes[0] || hash == internalHashes[1] }

// describeKeyspace returns the size of a keyspace. It writes nothing.
func (t *tracked) describeKeyspace(hash wire.Digest) space.Keyspace {
	u := t.readUsage(hash)
	u.count(t)
	return space.Keyspace{Hash: hash, Name: string(u.name), Bytes: u.bytes, Counted: u.counted, Deleting: u.deleting}
}

// listKeyspaces returns a page of the keyspaces that store something, from a hash on.
// It writes nothing, and costs about as much as an unordered read may.
func (t *tracked) listKeyspaces(from wire.Digest) (page space.Page) {
	lo, _ := t.scopeOf(from, partSessions).bounds(nil, nil)
	for limit := t.cost + maxReadCost/2; ; t.cost += seekCost {
		page.Next, page.More = wire.Digest{}, false
		t.store.Scan(lo, []byte{spacePartition + 1}, false, func(key []byte, _ int, _ func() []byte) bool {
			page.Next, page.More = wire.Digest(key[1:]), true
			return false
		})
		if !page.More || len(page.Keyspaces) == space.MaxPage || t.cost > limit {
			return page
		}
		if !isInternal(page.Next) {
			if k := t.describeKeyspace(page.Next); k.Bytes > 0 || k.Deleting {
				page.Keyspaces = append(page.Keyspaces, k)
			}
		}
		_, lo = t.scopeOf(page.Next, partMachine).bounds(nil, nil)
	}
}

// deleteKeyspace deletes some machine rows of a keyspace and reports whether none is left.
// Until then the machine does not see the keyspace, and each request for it takes another
// step. Sessions stay, so that no request executes twice.
func (t *tracked) deleteKeyspace(hash wire.Digest) (done bool) {
	if isInternal(hash) {
		return true
	}
	rows := t.scopeOf(hash, partMachine)
	rows.usage, done = t.usageOf(hash), true
	var keys [][]byte
	size := 0
	from, to := rows.bounds(nil, nil)
	t.store.Scan(from, to, false, func(key []byte, length int, _ func() []byte) bool {
		if done = len(keys) < deleteRows && size < deleteBytes; done {
			keys, size = append(keys, bytes.Clone(key[len(rows.prefix):])), size+len(key)+length
		}
		return done
	})
	for _, key := range keys {
		rows.Delete(key)
	}
	rows.usage.deleting = !done
	return done
}

// spaceReport answers a space.Query from this replica's state, and anything else with nil.
func (h *Host) spaceReport(client auth.PublicKey, op []byte) []byte {
	keyspace, ok := bytes.CutPrefix(op, []byte(space.Query))
	if !ok || h.replica == nil || h.state.partial || h.readsLeft < 0 || !h.listed(client) || h.fenceRead(client, keyspace) != control.Allowed {
		return nil
	}
	t := &tracked{store: h.rows}
	k := t.describeKeyspace(sha256.Sum256(keyspace))
	h.readsLeft -= seekCost + t.cost
	return space.Report{Bytes: k.Bytes, DiskBytes: h.rows.DiskBytes(k.Hash), Defragmenting: h.defrag.includes(k.Hash),
		QuotaBytes: h.newCall(keyspace, client, h.Protocol()).Limits.QuotaBytes, Executed: int64(h.state.seq), View: int64(h.replica.View())}.Encode()
}
