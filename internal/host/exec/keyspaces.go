package exec

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// One step of deleting a keyspace ends at whichever of these it reaches first.
const (
	DeleteRows  = 8192
	deleteBytes = 8 << 20
)

// internalHashes are those of the due index and the cluster keyspace.
var internalHashes = [2]wire.Digest{sha256.Sum256(nil), sha256.Sum256(pbft.ClusterKeyspace)}

func isInternal(hash wire.Digest) bool { return hash == internalHashes[0] || hash == internalHashes[1] }

// describeKeyspace returns the size of a keyspace. It writes nothing.
func (t *tracked) describeKeyspace(hash wire.Digest) control.KeyspaceUsage {
	u := t.readUsage(hash)
	u.count(t)
	return control.KeyspaceUsage{Hash: hash, Name: string(u.name), Bytes: u.bytes, Counted: u.counted, Deleting: u.deleting}
}

// nextKeyspace returns the first keyspace that has a row from a key on.
func (t *tracked) nextKeyspace(from []byte) (hash wire.Digest, found bool) {
	t.store.Scan(from, []byte{spacePartition + 1}, false, func(key []byte, _ int, _ func() []byte) bool {
		hash, found = wire.Digest(key[1:]), true
		return false
	})
	return hash, found
}

// bucketOf returns the first hash with the same 16 leading bits.
func bucketOf(hash wire.Digest) wire.Digest { return wire.Digest{hash[0], hash[1]} }

// listKeyspaces returns a page of the visible keyspaces that store something, from a hash on.
// It writes nothing, and costs about half of what the unordered reads of a round may.
//
// The cursor must not reveal the hash of a hidden keyspace. So a page ends between buckets,
// unless one bucket fills it. The first bucket has a budget of its own, so that a caller who
// varies from within it cannot find a hash by the page's end.
func (t *tracked) listKeyspaces(from wire.Digest, visible func(control.KeyspaceUsage) bool) (page control.KeyspacePage) {
	const budget = 1 << 16
	lo, _ := t.scopeOf(from, partSessions).bounds(nil, nil)
	for last, limit := from, t.cost+budget; ; t.cost += seekCost {
		next, found := t.nextKeyspace(lo)
		if !found {
			return page
		}
		if bucketOf(last) == bucketOf(from) && bucketOf(next) != bucketOf(from) {
			limit = t.cost + budget
		}
		if len(page.Keyspaces) == control.MaxKeyspacesListed || t.cost > limit {
			page.More, page.Next = true, listingCursor(from, last, next)
			page.Keyspaces = slices.DeleteFunc(page.Keyspaces, func(k control.KeyspaceUsage) bool { return bytes.Compare(k.Hash[:], page.Next[:]) >= 0 })
			return page
		}
		if last = next; !isInternal(next) {
			if k := t.describeKeyspace(next); (k.Bytes > 0 || k.Deleting) && visible(k) && !t.unborn(k) {
				page.Keyspaces = append(page.Keyspaces, k)
			}
		}
		_, lo = t.scopeOf(next, partMachine).bounds(nil, nil)
	}
}

// unborn reports whether a keyspace is the unfinished copy of a shard.
func (t *tracked) unborn(k control.KeyspaceUsage) bool {
	return t.has(protocol.Splits) && k.Deleting && t.readUsage(k.Hash).unborn
}

// listingCursor returns a short prefix of next that is above from, given from ≤ last < next.
func listingCursor(from, last, next wire.Digest) wire.Digest {
	cursor := bucketOf(next)
	if cursor == bucketOf(from) {
		for i := 0; i < len(next) && bytes.Compare(cursor[:], last[:]) <= 0; i++ {
			cursor[i] = next[i]
		}
	}
	return cursor
}

// deletionStep collects the rows that one step deletes.
type deletionStep struct {
	keys  [][]byte // at most DeleteRows, ascending
	bytes int
	more  bool // a row did not fit
}

// add takes the engine's key of one of some rows, and reports whether it fits.
func (d *deletionStep) add(rows *scoped, key []byte, length int) bool {
	d.more = len(d.keys) >= DeleteRows || d.bytes >= deleteBytes
	if !d.more {
		d.keys, d.bytes = append(d.keys, bytes.Clone(key[len(rows.prefix):])), d.bytes+len(key)+length
	}
	return !d.more
}

// deleteKeyspace deletes some machine rows of a keyspace and reports whether none is left.
// Until then the machine does not see the keyspace, and each request for it takes another
// step. Sessions stay, so that no request executes twice, and so does the machine's tombstone.
func (t *tracked) deleteKeyspace(m machine.Machine, hash wire.Digest) (done bool) {
	if isInternal(hash) {
		return true
	} else if t.loading(hash) {
		return false
	}
	rows := t.scopeOf(hash, partMachine)
	rows.usage = t.usageOf(hash)
	if l := rows.Ledger(false); l != nil {
		l.Void()
	}
	var kept, tombstone []byte
	if m, ok := m.(machine.Tombstoner); ok && !rows.usage.unborn {
		kept, tombstone = m.Tombstone(rows)
	}
	var step deletionStep
	collect := func(lo, hi []byte) {
		from, to := rows.bounds(lo, hi)
		t.store.Scan(from, to, false, func(key []byte, length int, _ func() []byte) bool { return step.add(rows, key, length) })
	}
	mergedFrom, mergedTo := t.leftToMerge(m, rows.usage)
	collect(nil, mergedFrom)
	if mergedTo != nil {
		collect(mergedTo, nil)
	}
	done = !step.more
	for _, key := range step.keys {
		if kept == nil || !bytes.Equal(key, kept) {
			rows.Delete(key)
		}
	}
	if done && t.has(protocol.Drops) {
		done = t.purgeResults(hash)
	}
	if done && kept != nil {
		rows.Set(kept, tombstone)
		rows.usage.bytes, rows.usage.counted, rows.usage.cursor = 0, true, nil
	}
	if done && rows.usage.unborn {
		rows.usage.unborn, rows.usage.discarded = false, true
	}
	rows.usage.deleting = !done
	if done && t.has(protocol.Drops) && mergedTo == nil {
		rows.Defragment()
	}
	if done && t.startLoading(hash) {
		rows.usage.deleting, done = true, false
	}
	return done
}

// Bounds of purgeResults.
const (
	KeptResult  = 256     // bytes: a shorter result may be that of a write whose client still waits
	purgedRange = 1 << 16 // results that it looks at
)

// purgeResults drops the long results that a keyspace's sessions have cached, because reads
// that were ordered leave copies of its data there. It reports whether none is left.
func (t *tracked) purgeResults(hash wire.Digest) (done bool) {
	rows := t.scopeOf(hash, partSessions)
	var long [][]byte
	size, passed := 0, 0
	from, to := rows.bounds([]byte{rowResult}, []byte{rowResult + 1})
	t.store.Scan(from, to, false, func(key []byte, length int, _ func() []byte) bool {
		if passed++; length > resultHead+KeptResult {
			long, size = append(long, bytes.Clone(key[len(rows.prefix):])), size+length
		}
		return size < deleteBytes && passed < purgedRange
	})
	t.cost += seekCost + passed
	for _, key := range long {
		q := &message.Request{Client: auth.PublicKey(key[1:]), Session: sessionOf(key)}
		if value, ok := rows.Get(sessionKey(rowSession, q)); ok {
			s := decodeSession(value)
			s.drop(rows, q, binary.BigEndian.Uint64(key[len(key)-8:]), false)
			rows.Set(sessionKey(rowSession, q), s.encode())
		} else {
			rows.Delete(key)
		}
	}
	return size < deleteBytes
}

// DeleteKeyspace serves kv.Drop. The machine may still write its tombstone's row, and then
// no longer sees the rows.
func (s *scoped) DeleteKeyspace() {
	if s.usage != nil {
		s.usage.deleting = true
	}
}

// continueDeletions takes a step in each of these keyspaces that is partly deleted, so that
// a deletion ends without further requests. It precedes the slot's requests. The many copies of
// an abandoned split take turns and yield to requests, so that it does not pause the shard's writes.
func (t *tracked) continueDeletions(m machine.Machine, keyspaces [][]byte) {
	for _, keyspace := range keyspaces {
		if t.has(protocol.Drops) && !t.spent() && !t.split.builds(keyspace) && t.deleting(keyspace) {
			u := t.usageOf(sha256.Sum256(keyspace))
			if u.unborn && (t.discarding || t.yields) {
				continue
			}
			t.discarding = t.discarding || u.unborn
			before := t.cost
			t.deleteKeyspace(m, u.hash)
			t.report.deferred(DeferredWork{Keyspace: keyspace, Cost: t.cost - before})
		}
	}
}

// Describe returns the size of the keyspace with a hash.
func (x *Executor) Describe(hash wire.Digest) control.KeyspaceUsage {
	return x.track().describeKeyspace(hash)
}

// Deleting reports whether a keyspace is partly deleted or closed by a restore, so that the machine must not see it.
func (x *Executor) Deleting(keyspace []byte) bool { return x.track().hidden(keyspace, x.Control()) }

// BlockingQuota answers a client's control.QuotaQuery, or returns nil.
func (x *Executor) BlockingQuota(client auth.PublicKey, keyspace []byte) *directory.Quota {
	if s := x.Control(); s != nil && s.Policy.Client(client).May(keyspace, 0) {
		return s.Policy.Quotas.Blocking(keyspace)
	}
	return nil
}

// eachKeyspace visits the users' keyspaces.
func (t *tracked) eachKeyspace(visit func(hash wire.Digest)) {
	for hash, found := t.nextKeyspace([]byte{spacePartition}); found; {
		if !isInternal(hash) {
			visit(hash)
		}
		_, after := t.scopeOf(hash, partMachine).bounds(nil, nil)
		hash, found = t.nextKeyspace(after)
	}
}

// KeyspaceAfter implements group.Sizer. Rows that are not counted yet are left out.
func (t *tracked) KeyspaceAfter(previous wire.Digest) (hash wire.Digest, bytes int64, found bool) {
	_, from := t.scopeOf(previous, partMachine).bounds(nil, nil)
	if hash, found = t.nextKeyspace(from); found && !isInternal(hash) {
		bytes = t.readUsage(hash).bytes
	}
	return hash, bytes, found
}
