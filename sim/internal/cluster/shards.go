package cluster

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// shardTree is what has really become of one root shard. It checks I19.
type shardTree struct {
	w       *world
	header  shard.Header // of the root
	all     []*keyspace  // the root, and then the keyspaces that splits have named
	copies  []*keyspace  // those that are neither switched nor deleted
	deleted bool         // operators have asked to delete the root
}

var (
	usageRow  = []byte{0, 0} // after the keyspace's hash
	headerRow = []byte{shard.RowTag}
	headRow   = []byte{1}
)

func (t *truth) addNamed(name []byte, owner *ledger) *keyspace {
	k := &keyspace{w: t.w, name: bytes.Clone(name), hash: sha256.Sum256(name), rows: referenceRows{MemRows: storage.NewMemRows(), version: t.w.version, machine: t.dir.Policy.MachineVersion()}, owner: owner}
	t.spaces = append(t.spaces, k)
	return k
}

// discover learns of a new keyspace of the table from its usage row. x may be nil.
func (x *shardTree) discover(l *ledger, key, value []byte) {
	if x == nil || !bytes.Equal(key[sha256.Size:], usageRow) || slices.ContainsFunc(x.all, func(k *keyspace) bool { return k.hash == wire.Digest(key) }) {
		return
	}
	r := wire.NewReader(value)
	if name := r.Bytes(len(value)); bytes.HasPrefix(name, []byte(x.header.Home)) {
		k := x.w.truth.addNamed(name, l)
		x.all, x.copies = append(x.all, k), append(x.copies, k)
	}
}

// machineRowsIn returns what a group stores for the machine.
func (k *keyspace) machineRowsIn(l *ledger) map[string]string {
	rows, prefix := map[string]string{}, string(append(k.hash[:], partMachine))
	for _, key := range slices.Sorted(maps.Keys(l.rows[k])) {
		if rest, ok := strings.CutPrefix(key, prefix); ok {
			rows[rest] = l.rows[k][key]
		}
	}
	return rows
}

// restartFrom makes the reference equal to what a group stores.
func (k *keyspace) restartFrom(l *ledger) {
	rows := k.machineRowsIn(l)
	k.rows.MemRows = storage.NewMemRows()
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		k.rows.Set([]byte(key), []byte(rows[key]))
	}
	for _, o := range k.reads {
		k.observe(o)
	}
	k.w.truth.watching.restarted(k)
}

func (k *keyspace) hiddenIn(l *ledger) bool {
	return strings.HasSuffix(l.rows[k][string(append(k.hash[:], usageRow...))], "\x01")
}

func (k *keyspace) headerIn(l *ledger) (shard.Header, bool) {
	return shard.Decode([]byte(l.rows[k][string(slices.Concat(k.hash[:], []byte{partMachine}, headerRow))]))
}

// header returns that of the reference.
func (k *keyspace) header() (shard.Header, bool) {
	raw, _ := k.rows.Get(headerRow)
	return shard.Decode(raw)
}

func (x *shardTree) named(name string) *keyspace { return x.w.truth.space(sha256.Sum256([]byte(name))) }

// leaves returns the keyspaces that serve keys.
func (x *shardTree) leaves() []*keyspace {
	return slices.DeleteFunc(slices.Clone(x.all), func(k *keyspace) bool { h, ok := k.header(); return !ok || h.IsPointer() })
}

// check follows a slot whose operations the references have repeated. x may be nil.
func (x *shardTree) check(n *node, l *ledger, before *group.State, touched []*keyspace, calls []execution) {
	if x == nil {
		return
	}
	w, s := x.w, l.state()
	for _, k := range x.copies {
		w.require(!slices.ContainsFunc(calls, func(c execution) bool { return c.space == k.hash }) || !k.hiddenIn(l), "I19: the machine has run on %s before the switch", k.name)
	}
	for _, k := range x.all {
		if !slices.Contains(touched, k) || k.owner != l {
			continue
		}
		was, isShard := k.header()
		switch now, stored := k.headerIn(l); {
		case isShard && x.deleted && (!stored || k.hiddenIn(l)):
			k.restartFrom(l)
		case isShard && !was.IsPointer() && now.IsPointer():
			x.checkSwitch(l, k)
			w.reach("shard switched", n, l.id)
		}
	}
	x.copies = slices.DeleteFunc(x.copies, func(k *keyspace) bool { return slices.Contains(touched, k) && x.checkCopy(n, l, k) })
	if _, was := before.Orders.Task.Split(); was && s.Status.Task > before.Status.Task {
		w.reach("split cleaned", n, l.id)
	}
	if len(touched) > 0 && !x.deleted {
		x.checkRoutes()
	}
}

// checkCopy follows a write to a keyspace that has not switched, and reports whether it is deleted.
func (x *shardTree) checkCopy(n *node, l *ledger, k *keyspace) (gone bool) {
	switch empty := l.bytesOf(k) == 0; {
	case k.owner != l:
	case !k.hiddenIn(l):
		x.w.require(k.revision() > 1 || empty, "I19: clients can see %s, which has not switched", k.name)
		x.w.reach("copy deleted", n, l.id)
		return true
	case empty && x.w.Coverage["split named"] <= x.w.Coverage["split copying"]:
		x.w.reach("split named", n, l.id)
	case !empty && x.w.Coverage["split named"] > x.w.Coverage["split copying"]:
		x.w.reach("split copying", n, l.id)
	}
	return false
}

// checkSwitch requires that the leaves have the rows of the reference and no others, each key in
// the leaf of its route, and that time and revisions go on.
func (x *shardTree) checkSwitch(l *ledger, parent *keyspace) {
	w, revision := x.w, parent.revision()
	whole, found := map[string]string{}, map[string]bool{}
	parent.rows.Scan(nil, nil, func(key, value []byte) bool {
		if key[0] != countTag && key[0] != lineageTag { // the leaves have their own
			whole[string(key)] = string(value)
		}
		return true
	})
	clock, _ := l.state().Serves(parent.name)
	for queue := []*keyspace{parent}; len(queue) > 0; queue = queue[1:] {
		k := queue[0]
		h, ok := k.headerIn(l)
		own, served := l.state().Serves(k.name)
		w.require(ok && served && !k.hiddenIn(l), "I19: %s does not serve after the switch", k.name)
		w.require(own == clock, "lease: %s has another clock than the shard that has split", k.name)
		x.copies = slices.DeleteFunc(x.copies, func(c *keyspace) bool { return c == k })
		if k.last, k.rows.version = parent.last, parent.rows.version; h.IsPointer() {
			queue = append(queue, x.named(h.Children[0]), x.named(h.Children[1]))
			k.restartFrom(l)
			continue
		}
		k.restartFrom(l)
		w.require(k.revision() == revision, "I19: %s begins at revision %d, not %d", k.name, k.revision(), revision)
		k.rows.Scan(nil, nil, func(key, value []byte) bool {
			if key[0] == lineageTag {
				return true
			}
			old, had := whole[string(key)]
			found[string(key)] = true
			w.require(had && old == string(value) || len(key) == 1 && (key[0] == headRow[0] || key[0] == shard.RowTag), "I19: %s has a row that its shard had not: %x", k.name, key)
			return true
		})
		for _, pair := range k.pairs(kv.Interval{Key: []byte{0}, End: []byte{0}}) {
			w.require(h.Holds(pair.Key), "I19: %s has the key %q of another shard", k.name, pair.Key)
		}
	}
	w.require(len(found) == len(whole), "I19: the leaves of %s lack %d rows", parent.name, len(whole)-len(found))
	w.Coverage["shards split"]++
}

// pairs reads the reference.
func (k *keyspace) pairs(keys kv.Interval) []kv.KV {
	reply, _ := k.read(kv.Range{Interval: keys}).(kv.RangeReply)
	return reply.KVs
}

func (k *keyspace) read(op kv.Op) kv.Reply {
	o := &operation{bytes: op.Encode()}
	k.observe(o)
	r, err := kv.DecodeResult([]byte(o.possible[0]))
	k.w.check(err)
	return r.Reply
}

// checkRoutes requires that exactly one shard serves each route of the root, once that has its header.
func (x *shardTree) checkRoutes() {
	var places []shard.Place
	var covered uint64 // in 2^-32 of the root
	for _, k := range x.leaves() {
		h, _ := k.header()
		x.w.require(h.Table == x.header.Table && !slices.ContainsFunc(places, func(p shard.Place) bool { return p.Within(h.Place) || h.Within(p) }),
			"I19: %s serves routes of another shard", k.name)
		places, covered = append(places, h.Place), covered+1<<32>>h.Depth
	}
	_, begun := x.all[0].header()
	x.w.require(covered == 1<<32 || !begun, "I19: no shard serves some routes")
}

// checkReported requires that the shards of a new report are as it says [I18]. x may be nil.
func (x *shardTree) checkReported(l *ledger, r *directory.LoadReport, mostLoad int64) {
	if x == nil {
		return
	}
	for _, s := range r.Shards {
		x.w.require(s.Load <= mostLoad && slices.ContainsFunc(x.leaves(), func(k *keyspace) bool { return directory.KeyOf(k.name) == s.Key && l.bytesOf(k) == s.Bytes }),
			"I18: group %d reports a shard that it does not have: %+v", l.id, s)
	}
}

// publishTask notes the steps of a split in the directory.
func (t *truth) publishTask(n *node, old, g *directory.Group) {
	_, was := old.Splitting()
	switch s, is := g.Splitting(); {
	case was && !is:
		t.w.reach("split recorded", n, 0)
	case !is || g.Orders.Task.Number == old.Orders.Task.Number:
	case s.Cancelled():
		t.w.reach("split cancelled", n, 0)
	default:
		t.w.reach("split ordered", n, 0)
	}
}

// checkAtRest requires that splits have left nothing behind. x may be nil.
func (x *shardTree) checkAtRest() {
	if x == nil {
		return
	}
	x.w.require(len(x.copies) == 0, "I19: %d unfinished copies are left", len(x.copies))
	for _, k := range x.all {
		if h, _ := k.header(); h.IsPointer() {
			rows := k.machineRowsIn(k.owner)
			delete(rows, string([]byte{lineageTag}))
			x.w.require(len(rows) == 2, "I19: the pointer %s has kept data", k.name)
		}
	}
}
