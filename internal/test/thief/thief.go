package thief

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Thief is a hostile client key. It is not safe for concurrent use.
type Thief struct {
	*rand.Rand
	Client    directory.Client
	Keyspaces []string // that it attacks; at least two
	// Permitted counts the secrets that it has overheard within its grants. If that stays 0, a test shows nothing.
	Permitted int

	keyspace string // of the present draw
	now      int64  // milliseconds
	revision int64  // that Victims leaves
}

var (
	prefixes = []string{"", "", "a", "a/", "a/b/", "b/"}
	stems    = []string{"a/", "a/b/", "b/", "c/"}
	endings  = []string{"1", "2", "new", "gone", "leased", "shared"}
)

// New returns a thief with one to four grants below admin, each for one of some patterns.
func New(seed uint64, key auth.PublicKey, patterns, keyspaces []string) *Thief {
	t := &Thief{Rand: rand.New(rand.NewPCG(seed, 9)), Client: directory.Client{Key: key, Name: fmt.Sprint("thief-", seed)}, Keyspaces: keyspaces}
	for range 1 + t.IntN(4) {
		right := Pick(t, machine.RightRead, machine.RightCreate, machine.RightWrite)
		t.Client.Grants = append(t.Client.Grants, directory.Grant{Keyspaces: Pick(t, patterns...), Prefix: Pick(t, prefixes...), Right: right})
	}
	return t
}

// Pick returns one of some choices.
func Pick[T any](t *Thief, choices ...T) T { return choices[t.IntN(len(choices))] }

// Flip returns true half of the time.
func (t *Thief) Flip() bool { return t.IntN(2) == 0 }

// Right returns what the thief may do with a key.
func (t *Thief) Right(keyspace, key string) (right machine.Right) {
	for _, g := range t.Client.Grants {
		begin, wild := strings.CutSuffix(g.Keyspaces, "*")
		inKeyspace := keyspace == begin || wild && strings.HasPrefix(keyspace, begin)
		inTables := strings.HasPrefix(keyspace+"/", g.Keyspaces+"/tables/")
		if (inKeyspace || inTables) && strings.HasPrefix(key, g.Prefix) {
			right = max(right, g.Right)
		}
	}
	return right
}

// Secret returns a value that only those may learn who may read a key.
func Secret(keyspace, key string) string { return "secret(" + keyspace + ":" + key + ")" }

var secrets = regexp.MustCompile(`secret\(([^:]*):([^)]*)\)`)

// Overhear returns an error if an answer has the Secret of a key that the thief may not read.
func (t *Thief) Overhear(answer []byte) error {
	for _, m := range secrets.FindAllSubmatch(answer, -1) {
		if t.Right(string(m[1]), string(m[2])) == machine.NoRight {
			return fmt.Errorf("with the grants %v, it has read %s", t.Client.Grants, m[0])
		}
		t.Permitted++
	}
	return nil
}

// Judge returns an error if the thief was not allowed to make a change.
func (t *Thief) Judge(keyspace string, e kv.Event) error {
	needed := machine.RightWrite
	if creates := !e.Deleted && e.KV.Version == 1; creates && e.KV.Lease == 0 {
		needed = machine.RightCreate
	}
	if t.Right(keyspace, string(e.KV.Key)) < needed {
		return fmt.Errorf("with the grants %v, it has made the change %+v to %q in %s", t.Client.Grants, e, e.KV.Key, keyspace)
	}
	return nil
}

// LeaseTTL is that of the victims' leases, in seconds.
const LeaseTTL = 100_000

// Leased has the keys of the victims' leases. The ID of each is its index plus 1.
var Leased = [][]string{{"a/leased"}, {"b/leased"}, {"a/b/shared", "c/shared"}}

// Victims returns what an honest key stores in a keyspace: keys with several versions, deleted ones, and leases.
// The two variants, 0 and 1, differ in the names and the values of just those keys that the thief may not read.
func (t *Thief) Victims(keyspace string, variant int) (ops []kv.Op) {
	put := func(key string, lease int64) {
		value := Secret(keyspace, key)
		if t.Right(keyspace, key) == machine.NoRight && variant == 1 {
			key, value = strings.Replace(key, "1", "2", 1), "another "+value
		}
		ops = append(ops, kv.Put{Key: []byte(key), Value: []byte(value), Lease: lease})
	}
	for _, stem := range stems {
		put(stem+"1", 0)
		put(stem+"gone", 0)
		put(stem+"1", 0)
		ops = append(ops, kv.DeleteRange{Interval: kv.Key([]byte(stem + "gone"))})
	}
	for i, keys := range Leased {
		ops = append(ops, kv.Grant{ID: int64(i + 1), TTL: LeaseTTL})
		for _, key := range keys {
			put(key, int64(i+1))
		}
	}
	t.revision = int64(1 + len(ops) - len(Leased))
	return ops
}

// Key returns a key that a victim has, had, or lacks.
func (t *Thief) Key() []byte { return []byte(Pick(t, stems...) + Pick(t, endings...)) }

// Prefix returns the beginning of some keys.
func (t *Thief) Prefix() []byte { return []byte(Pick(t, "a", Pick(t, stems...))) }

// AllKeys is the interval of every key.
var AllKeys = kv.Interval{Key: []byte{0}, End: []byte{0}}

// Interval returns some keys, which may begin within a grant and end beyond it.
func (t *Thief) Interval() kv.Interval {
	return Pick(t, kv.Key(t.Key()), kv.Key(t.Key()), kv.Prefix(t.Prefix()), kv.Prefix(t.Prefix()), AllKeys,
		kv.Interval{Key: t.Key(), End: t.Key()}, kv.Interval{Key: t.Key(), End: []byte{0}})
}

// Lease returns the ID of a victim's lease, or of one that the thief may have made.
func (t *Thief) Lease() int64 { return int64(1 + t.IntN(len(Leased)+2)) }

// Revision returns one of the history, or one just after it.
func (t *Thief) Revision() int64 { return 1 + t.Int64N(t.revision+2) }
