package schema

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/kv"
)

// Separator ends the route of every row.
const Separator = "/"

// The limits of a key, in bytes. They keep the key of every row under 5 KiB.
const (
	maxPartitionKey = 2048
	maxSortKey      = 1024
)

// Row is the key of the schema's row.
var Row = []byte("m" + Separator)

// The rows of each kind.
var (
	Items  = kv.Prefix([]byte("i"))
	Tokens = kv.Prefix([]byte("t"))
	Fences = kv.Prefix([]byte("f"))
)

// Fence returns the key of the nth fence.
func Fence(n int) []byte { return []byte(string(Fences.Key) + strconv.Itoa(n) + Separator) }

// FenceAt returns the key of the fence that an ordered table places at a number.
func FenceAt(number uint64) []byte {
	return append(shard.AppendNumber([]byte(string(Fences.Key)+shard.TagEnd), number), Separator...)
}

// Token returns the key of the row of a ClientRequestToken.
func Token(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return fmt.Appendf(nil, "%s%x%s", Tokens.Key, sum[:16], Separator)
}

// Task returns the keys of a background task's rows, which have one route.
func Task(name string) (lock, position []byte) {
	route := "w" + name + Separator
	return []byte(route + "lock"), []byte(route + "position")
}

// Entries returns the rows of an index.
func (x *Index) Entries() kv.Interval { return kv.Prefix([]byte("x" + x.ID)) }

// partition returns the bytes of an item's partition key. All its attributes but the last follow their length.
func (k Key) partition(item attr.Map) (partition []byte) {
	for i, a := range k.Partition {
		scalar, _ := attr.Scalar(item[a.Name])
		if i < len(k.Partition)-1 {
			partition = binary.BigEndian.AppendUint16(partition, uint16(len(scalar)))
		}
		partition = append(partition, scalar...)
	}
	return partition
}

// encode returns the key of a row, for an item that has passed check.
func (k Key) encode(f family, item attr.Map) []byte {
	b := f.route(k.partition(item))
	for _, a := range k.Sort {
		b = attr.AppendKey(b, item[a.Name])
	}
	return slices.Clip(b)
}

// matches reports whether an item has all attributes of the key, with their types.
func (k Key) matches(item attr.Map) bool {
	differs := func(a Attribute) bool { return item[a.Name] == nil || item[a.Name].Type() != a.Type }
	return !slices.ContainsFunc(k.Partition, differs) && !slices.ContainsFunc(k.Sort, differs)
}

// checkSizes refuses the attributes of the key that are empty or too long. It ignores missing ones.
func (k Key) checkSizes(item attr.Map) error {
	partition, err := sizeOf(k.Partition, item)
	if err != nil {
		return err
	} else if partition > maxPartitionKey {
		return apierr.InvalidValue("Size of hashkey has exceeded the maximum size limit of %d bytes", maxPartitionKey)
	}
	sort, err := sizeOf(k.Sort, item)
	if sort > maxSortKey {
		return apierr.InvalidValue("Aggregated size of all range keys has exceeded the size limit of %d bytes", maxSortKey)
	}
	return err
}

func sizeOf(attributes []Attribute, item attr.Map) (size int, _ error) {
	for _, a := range attributes {
		v := item[a.Name]
		if v == nil {
			continue
		} else if attr.Size(v) == 0 {
			kind := map[attr.Type]string{attr.TypeString: "string", attr.TypeBinary: "binary"}[a.Type]
			return 0, apierr.Invalid("One or more parameter values are not valid. The AttributeValue for a key attribute cannot contain an empty %s value. Key: %s", kind, a.Name)
		}
		size += attr.Size(v)
	}
	return size, nil
}

var errKeyMismatch = apierr.Invalid("The provided key element does not match the schema")

// RowOfKey returns the key of the row for a Key parameter, which has exactly the attributes of the table's key.
func (t *Table) RowOfKey(key attr.Map) ([]byte, error) {
	if len(key) != len(t.Key.Partition)+len(t.Key.Sort) || !t.Key.matches(key) {
		return nil, errKeyMismatch
	}
	return t.RowOfItem(key)
}

// RowOfItem returns the key of an item's row.
func (t *Table) RowOfItem(item attr.Map) ([]byte, error) {
	for _, a := range t.Key.Attributes() {
		if v := item[a.Name]; v == nil {
			return nil, apierr.InvalidValue("Missing the key %s in the item", a.Name)
		} else if v.Type() != a.Type {
			return nil, apierr.InvalidValue("Type mismatch for key %s expected: %s actual: %s", a.Name, a.Type, v.Type())
		}
	}
	if err := t.Key.checkSizes(item); err != nil {
		return nil, err
	}
	return t.Key.encode(t.items(), item), nil
}

// CheckIndexKeys refuses an item with a value that an index cannot have as its key. It lets an index's key pass that is
// the same in old, because an item that is older than an index may have any. Such an item has no entry.
func (t *Table) CheckIndexKeys(old, item attr.Map) error {
	for _, x := range t.Indexes {
		attributes := x.Key.Attributes()
		if x.State == Deleting || !slices.ContainsFunc(attributes, func(a Attribute) bool { return !attr.Equal(old[a.Name], item[a.Name]) }) {
			continue
		}
		for _, a := range attributes {
			if v := item[a.Name]; v != nil && v.Type() != a.Type {
				return apierr.InvalidValue("Type mismatch for Index Key %s Expected: %s Actual: %s IndexName: %s", a.Name, a.Type, v.Type(), x.Name)
			}
		}
		if err := x.Key.checkSizes(item); err != nil {
			return apierr.Invalid("%s IndexName: %s", err.(*apierr.Error).Message, x.Name)
		}
	}
	return nil
}

// Has reports whether an item belongs in the index.
func (x *Index) Has(item attr.Map) bool { return x.Key.matches(item) && x.Key.checkSizes(item) == nil }

// Entry returns the key of the index's entry for an item and its row, or nil if the item has none. It has the format of that row.
func (x *Index) Entry(item attr.Map, row []byte) []byte {
	if !x.Has(item) {
		return nil
	}
	sum := sha256.Sum256(row)
	return append(x.Key.encode(entriesOf(x.ID, isTagged(row)), item), sum[:]...)
}

// EntryChanges returns the writes to the indexes that go with the change of an item. Either item may be nil.
func (t *Table) EntryChanges(row []byte, old, item attr.Map) (ops []kv.Op) {
	for i := range t.Indexes {
		x := &t.Indexes[i]
		if x.State == Deleting {
			continue
		}
		before, after := x.Entry(old, row), x.Entry(item, row)
		moved := !slices.Equal(before, after)
		if before != nil && moved {
			ops = append(ops, kv.DeleteRange{Interval: kv.Key(before)})
		}
		if after != nil && (moved || x.State == Creating) {
			ops = append(ops, kv.Put{Key: after, Value: row})
		}
	}
	return ops
}
