package schema

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// The formats of a schema and its rows. This build refuses a table of any other.
const (
	Format       = 1
	TaggedFormat = 2 // its rows carry the hashes by which an ordered table places them
	StreamFormat = 3 // it has the rows of Format and a stream, so that gateways of v0.7, which combine writes, refuse it
)

// Table is a table's schema. It does not change once it is stored or shared.
type Table struct {
	Format int `json:"format"`
	// Version is random, and new in every schema that is stored. A restore may edit its end (restored.go).
	Version string `json:"version"`
	Name    string `json:"name"`
	ID      string `json:"id"`
	Created int64  `json:"created"` // seconds since 1970
	Key     Key    `json:"key"`
	// Salt is random, and part of the hash in each item's row. Only TaggedFormat has one. Gateways
	// read items without checking their cached schema, so it never changes.
	Salt string `json:"salt,omitzero"`
	// Indexes are in the order of their creation.
	Indexes []Index `json:"indexes,omitzero"`
	// TTL is the attribute with the time at which an item expires, or empty.
	TTL string `json:"ttl,omitzero"`
	// FormerTTL is the attribute of a TTL that was disabled, for as long as the schema is Settling and items may still expire.
	FormerTTL string `json:"former_ttl,omitzero"`
	// Streams are in the order of their creation. Change them with SetStreams.
	Streams []Stream `json:"streams,omitzero"`
	// Generation is that of the schema's shard, and part of each stream's label. It is not stored, and only read with Streams.
	Generation int64 `json:"-"`
	// Settling says that Indexes, TTL or Streams have changed, and that a fence may still admit writers who do not know.
	Settling bool `json:"settling,omitzero"`
	Deleting bool `json:"deleting,omitzero"`
	// Protected makes DeleteTable fail.
	Protected bool              `json:"protected,omitzero"`
	Tags      map[string]string `json:"tags,omitzero"`
	// RecoveryDays is the period to which point-in-time recovery has set the table's history, or 0 while that is disabled.
	RecoveryDays int64 `json:"recovery_days,omitzero"`

	// These are only stored and reported.
	OnDemand bool     `json:"on_demand,omitzero"`
	Class    string   `json:"class,omitzero"`
	Capacity Capacity `json:"capacity,omitzero"`
}

// Capacity is the throughput settings of a table or index, which have no effect.
type Capacity struct {
	Provisioned Units `json:"provisioned,omitzero"`
	Maximum     Units `json:"maximum,omitzero"`
	Warm        Units `json:"warm,omitzero"`
}

// Units are DynamoDB's capacity units.
type Units struct {
	Read  int64 `json:"read"`
	Write int64 `json:"write"`
}

// Attribute is part of a key.
type Attribute struct {
	Name string    `json:"name"`
	Type attr.Type `json:"type"`
}

// Key is that of a table or index. Only a global index may have several attributes in one part.
type Key struct {
	Partition []Attribute `json:"partition"`
	Sort      []Attribute `json:"sort,omitzero"`
}

// Attributes returns those of the partition key, and then those of the sort key.
func (k Key) Attributes() []Attribute { return slices.Concat(k.Partition, k.Sort) }

// Has reports whether an attribute is part of the key.
func (k Key) Has(name string) bool {
	named := func(a Attribute) bool { return a.Name == name }
	return slices.ContainsFunc(k.Partition, named) || slices.ContainsFunc(k.Sort, named)
}

// valid reports whether rows can be built from the key.
func (k Key) valid() bool {
	unordered := func(a Attribute) bool {
		return a.Type != attr.TypeString && a.Type != attr.TypeNumber && a.Type != attr.TypeBinary
	}
	return len(k.Partition) > 0 && !slices.ContainsFunc(k.Attributes(), unordered)
}

// State is how far an index has come, in the words of the API.
type State string

// The states of an index.
const (
	Creating State = "CREATING" // writers store their item's entry, even if its key is unchanged
	Active   State = "ACTIVE"
	Deleting State = "DELETING" // writers ignore it
)

// Projection says which attributes an index shows beside the keys.
type Projection string

// The projections.
const (
	All      Projection = "ALL"
	KeysOnly Projection = "KEYS_ONLY"
	Include  Projection = "INCLUDE"
)

// IDLength is that of an index's ID, in characters of base32.
const IDLength = 8

// Index is a local or global secondary index.
type Index struct {
	Name string `json:"name"`
	// ID is random, so that an index never inherits the entries of an earlier one.
	ID         string     `json:"id"`
	Local      bool       `json:"local,omitzero"`
	Key        Key        `json:"key"`
	Projection Projection `json:"projection"`
	Included   []string   `json:"included,omitzero"`
	State      State      `json:"state"`
	Capacity   Capacity   `json:"capacity,omitzero"`
	// Exact says that each entry belongs to an item that has its key, so that a read need not check the item.
	// A load drops it, and so do gateways of v0.7.
	Exact bool `json:"exact,omitzero"`
	// Rebuilds counts the recoveries after which it was built again.
	Rebuilds int `json:"rebuilds,omitzero"`
}

// Index returns the index with a name, or nil.
func (t *Table) Index(name string) *Index {
	return t.find(func(x Index) bool { return x.Name == name })
}

// Pending returns an index that is being created or deleted, or nil.
func (t *Table) Pending() *Index {
	return t.find(func(x Index) bool { return x.State != Active })
}

func (t *Table) find(matches func(Index) bool) *Index {
	if i := slices.IndexFunc(t.Indexes, matches); i >= 0 {
		return &t.Indexes[i]
	}
	return nil
}

// Attributes returns those of all keys, each once.
func (t *Table) Attributes() []Attribute {
	all := t.Key.Attributes()
	for _, x := range t.Indexes {
		for _, a := range x.Key.Attributes() {
			if !slices.Contains(all, a) {
				all = append(all, a)
			}
		}
	}
	return all
}

// maxExpiryAge is DynamoDB's: an older time is more likely a mistake, such as a duration, and its item stays.
const maxExpiryAge = 5 * 365 * 24 * time.Hour

// HasExpired reports whether the TTL of an item has passed before the second of now.
func (t *Table) HasExpired(item attr.Map, now time.Time) bool {
	at, ok := item[t.TTL].(attr.Number)
	return ok && attr.Int(now.Add(-maxExpiryAge).Unix()).Less(at) && at.Less(attr.Int(now.Unix()))
}

// Encode returns the value of the schema's row.
func (t *Table) Encode() []byte {
	raw, err := json.Marshal(t)
	if err != nil {
		panic(err) // it has only strings, numbers and booleans
	}
	return raw
}

// Clone returns a copy that shares nothing.
func (t *Table) Clone() *Table {
	clone := new(Table)
	if err := json.Unmarshal(t.Encode(), clone); err != nil {
		panic(err) // Encode has written it
	}
	return clone
}

// Decode reads the value of the schema's row.
func Decode(raw []byte) (*Table, error) {
	t := new(Table)
	err := json.Unmarshal(raw, t)
	if t.Format < Format || t.Format > StreamFormat {
		return nil, fmt.Errorf("it does not have a format from %d to %d", Format, StreamFormat)
	} else if err != nil {
		return nil, err
	}
	valid := t.Version != "" && len(t.Key.Partition) == 1 && len(t.Key.Sort) <= 1 && t.Key.valid()
	valid = valid && t.Format == t.format()
	for _, s := range t.Streams {
		valid = valid && s.valid()
	}
	for _, x := range t.Indexes {
		known := x.State == Creating || x.State == Active || x.State == Deleting
		valid = valid && known && len(x.ID) == IDLength && !strings.ContainsAny(x.ID, Separator+shard.TagEnd) && x.Key.valid()
	}
	if !valid {
		return nil, fmt.Errorf("it is not a valid schema of format %d", t.Format)
	}
	return t, nil
}
