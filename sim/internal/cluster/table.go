package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// tableClients is how many keys a scenario with a table needs: one for each of its keyspaces.
const tableClients = 64

// table is a client of one root shard and its descendants. It learns of splits only from answers.
type table struct {
	*shardTree
	clients  map[*keyspace]*client
	pointers map[*keyspace]shard.Header
	open     int  // operations
	stopped  bool // it starts no more

	counted map[string]int64 // increments that were acknowledged, by key
	watched map[string]int64 // the version that the watch has last seen; -1 after a compaction
}

// newTable creates, in a group, the root that has a key among so many roots.
func (w *world) newTable(id uint64, roots int, key []byte) *table {
	x := &shardTree{w: w}
	for owned := false; !owned; {
		x.header.Table = shard.Table{Home: fmt.Sprint("k/tables/t", w.random.IntN(1000), "/"), ID: fmt.Sprintf("abcdefghij%c%c", 'a'+w.random.IntN(26), 'a'+w.random.IntN(26)), Roots: roots}
		x.header.Ordered = protocol.Has(w.truth.dir.Protocol(), protocol.OrderedShards) && x.header.ID[shard.IDLength-1]%2 == 0
		x.header.Root = x.header.Locate(key).Root
		owned = w.truth.dir.Owner([]byte(x.header.RootNames()[x.header.Root])).ID == id
	}
	x.all, w.truth.shards = []*keyspace{w.truth.addNamed([]byte(x.header.RootNames()[x.header.Root]), w.truth.ledger(id))}, x
	t := &table{shardTree: x, clients: map[*keyspace]*client{}, pointers: map[*keyspace]shard.Header{}, counted: map[string]int64{}, watched: map[string]int64{}}
	t.client(t.root()).do(func(*client, int64) kv.Op { return kv.InitShard{Header: x.header.Encode()} })
	return t
}

func (x *shardTree) root() *keyspace { return x.all[0] }

func (t *table) client(k *keyspace) *client {
	if t.clients[k] == nil {
		t.clients[k] = t.w.user(k)
	}
	return t.clients[k]
}

// send runs an operation on one keyspace, and learns from a pointer.
func (t *table) send(k *keyspace, next workload, then func(kv.Result)) {
	t.open++
	o := t.client(k).begin(func(c *client, unique int64) kv.Op { return kv.InShard{Op: next(c, unique)} })
	o.then = func() {
		r := kv.Result{Code: kv.CodeMalformed} // stands for a refusal
		if !o.refused {
			var err error
			r, err = kv.DecodeResult(o.result)
			t.w.check(err)
		}
		if r.Code == kv.CodeSplit {
			t.pointers[k], _ = shard.Decode(r.Reply.(kv.ShardReply).Header)
			t.w.Coverage["pointers followed"]++
		}
		t.w.after(0, func() { t.open--; then(r) }) // the session is still reporting its results
	}
}

// shardOf returns the deepest known keyspace on the route of a key.
func (t *table) shardOf(key []byte) *keyspace {
	k := t.root()
	for h, split := t.pointers[k]; split; h, split = t.pointers[k] {
		k = t.named(h.Children[h.Side(key)])
	}
	return k
}

// route sends an operation on to a child only after the definite answer of a pointer.
func (t *table) route(key []byte, next workload, then func(kv.Result)) {
	t.send(t.shardOf(key), next, func(r kv.Result) {
		if r.Code == kv.CodeSplit {
			t.route(key, next, then)
		} else {
			then(r)
		}
	})
}

func (t *table) idle() bool { return t.open == 0 }

// fill stores so many keys, and waits for that.
func (t *table) fill(keys, valueBytes int) {
	for range keys {
		t.put(t.rowKey(len(t.w.truth.ops)), valueBytes, 0, func(kv.Result) {})
	}
	t.w.await("the puts", t.idle)
}

// rowKey returns a numbered key. In an ordered table it carries the hash by which it is placed.
func (t *table) rowKey(n int) []byte {
	key := fmt.Append(nil, "row", n)
	if !t.header.Ordered {
		return key
	}
	t.w.Coverage["keys placed by their own hash"]++
	return shard.AppendNumber([]byte("row"+shard.TagEnd), t.header.Locate(key).Bits)
}

func (t *table) put(key []byte, valueBytes int, lease int64, then func(kv.Result)) {
	t.route(key, func(_ *client, unique int64) kv.Op {
		return kv.Put{Key: key, Value: fmt.Append(make([]byte, valueBytes), unique), Lease: lease}
	}, then)
}

// step runs one random operation.
func (t *table) step(then func(kv.Result)) {
	w, key := t.w, fmt.Append(nil, "key", t.w.random.IntN(8))
	switch w.random.IntN(10) {
	case 0:
		t.route(key, func(c *client, unique int64) kv.Op {
			if op := (kv.Compact{Revision: int64(c.space.revision())}); w.truth.ops[string(kv.InShard{Op: op}.Encode())] == nil {
				return op
			}
			return kv.KeepAlive{ID: unique}
		}, then)
	case 1:
		id := int64(0)
		t.route(key, func(_ *client, unique int64) kv.Op {
			id = unique
			return kv.TableLease{Op: kv.Grant{ID: id, TTL: kv.MinTTL}, Route: t.header.Locate(key).Bits}
		}, func(kv.Result) { t.put(key, 0, id, then) })
	case 2:
		t.route(key, func(_ *client, unique int64) kv.Op {
			return kv.DeleteRange{Interval: kv.Interval{Key: key, End: fmt.Append(key, unique)}}
		}, then)
	case 3:
		t.route(key, func(_ *client, unique int64) kv.Op { return kv.Range{Interval: kv.Key(key), Limit: unique} }, then)
	case 4, 5:
		t.put(key, pick(w, 10, 600), 0, then)
	default:
		key[0] = 'n'
		t.put(key, 0, 0, func(r kv.Result) {
			if r.Code == kv.CodeOK {
				t.counted[string(key)]++
			}
			then(r)
		})
	}
}

// run starts a closed loop of at most count operations, with pauses of up to think.
func (t *table) run(count int, think millis, step func(then func(kv.Result))) {
	t.w.after(t.w.between(0, think), func() {
		if count > 0 && !t.stopped {
			step(func(kv.Result) { t.run(count-1, think, step) })
		}
	})
}

// watch follows the counters in a shard from a revision on, and then in its children from there.
// It reads only when the replicas say that the version has risen.
func (t *table) watch(k *keyspace, from int64) {
	c, reading := t.client(k), false
	c.news = func() {
		to := int64(c.seen)
		if reading || from > to {
			return
		}
		reading = true
		t.send(k, func(_ *client, unique int64) kv.Op {
			return kv.KeyChanges{Changes: kv.Changes{From: kv.Position{Revision: from}, To: to}, Keys: kv.Interval{Key: []byte("n"), End: fmt.Append(nil, "o", unique)}}
		}, func(r kv.Result) {
			switch r.Code {
			case kv.CodeSplit:
				t.watch(t.named(t.pointers[k].Children[0]), from)
				t.watch(t.named(t.pointers[k].Children[1]), from)
				return
			case kv.CodeCompacted:
				from = r.Compacted
				t.forget(k)
			case kv.CodeOK:
				from = t.see(r.Reply.(kv.ChangesReply))
			}
			reading = false
			c.tellNews()
		})
	}
	c.watch()
}

func (t *table) see(changes kv.ChangesReply) (next int64) {
	for _, e := range changes.Events {
		last := t.watched[string(e.KV.Key)]
		t.w.require(last < 0 || e.KV.Version == last+1, "watch: version %d of %s follows version %d", e.KV.Version, e.KV.Key, last)
		t.watched[string(e.KV.Key)] = e.KV.Version
		t.w.Coverage["changes watched"]++
	}
	return changes.Next.Revision
}

// forget excuses the watch from the changes that a shard has compacted.
func (t *table) forget(k *keyspace) {
	h, _ := k.header()
	for i := range 8 {
		if key := fmt.Append(nil, "ney", i); h.Holds(key) {
			t.watched[string(key)] = -1
		}
	}
}

// forgeHeaders has the hostile client offer headers to random keyspaces of the table, finished or not.
func (t *table) forgeHeaders(count int) {
	w, h := t.w, t.w.hostile
	if count == 0 || t.stopped {
		return
	}
	k, forged := pick(w, t.all...), pick(w, t.header, t.header.Half(0), t.header.Half(1))
	if forged.Separator, forged.RouteDepth = "/", int(h.unique()); w.oneIn(2) {
		forged.Children = [2]string{forged.Home + "a", forged.Home + "b"}
	}
	op := h.operation(kv.InitShard{Header: forged.Encode()}.Encode(), directory.Write)
	h.submit(h.writer, w.truth.dir.Owner(k.name), h.request(h.writer, k.name, w.newSession(), op.bytes))
	w.Coverage["forged headers"]++
	w.after(w.between(1, 200), func() { t.forgeHeaders(count - 1) })
}

// audit ends the workload. It requires that each increment has counted once, and that the watch has seen it.
func (t *table) audit() {
	t.stopped = true
	t.w.await("the table's operations", t.idle)
	t.w.await("the reference to repeat the tentative results that clients have accepted", func() bool {
		return !slices.ContainsFunc(t.all, func(k *keyspace) bool { return k.behind })
	})
	versions := map[string]int64{}
	for _, k := range t.leaves() {
		for _, pair := range k.pairs(kv.Prefix([]byte("n"))) {
			versions[string(pair.Key)] = pair.Version
		}
	}
	t.w.require(maps.Equal(versions, t.counted), "I3: the counters are at %v after the increments %v", versions, t.counted)
	if !t.client(t.root()).watching {
		return
	}
	t.w.await("the watch to reach every leaf and see every increment", func() bool {
		behind := func(key string) bool { return t.watched[key] >= 0 && t.watched[key] != versions[key] }
		unwatched := func(k *keyspace) bool { return t.clients[k] == nil || !t.clients[k].watching }
		return t.idle() && !slices.ContainsFunc(slices.Sorted(maps.Keys(versions)), behind) && !slices.ContainsFunc(t.leaves(), unwatched)
	})
	for _, c := range t.w.clients {
		c.news = nil
	}
}

// order has the owner of a shard split it, as if the planner had chosen that.
func (t *table) order(k *keyspace, levels uint8) {
	g := t.w.truth.dir.Owner(k.name)
	t.w.act(&directory.StartSplit{Group: g.ID, After: g.Status.Task, Split: directory.Split{{Key: directory.KeyOf(k.name), Levels: levels, Finding: directory.ShardTooLarge}}})
}

// falseSplit is what those who lie would have a group do.
func (x *shardTree) falseSplit() directory.Split {
	return directory.Split{{Key: directory.KeyOf(x.root().name), Levels: 1, Finding: directory.TooMuchLoad}}
}
