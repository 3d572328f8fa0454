package schema

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"math/bits"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// The bytes of a partition key's hash that a row's key has, by format.
const (
	shortHash  = 3
	taggedHash = 8
)

// family is the items of a table, or the entries of one index. It decides how their keys begin.
type family struct {
	prefix string
	// salt is empty in format 1. In TaggedFormat, each family has its own. Otherwise an item and its entry
	// in a local index would have one number, and no split could ever separate their partitions.
	salt string
}

const taggedItems = "i" + shard.TagEnd

func (t *Table) items() family {
	if t.Salt == "" {
		return family{prefix: "i"}
	}
	return family{taggedItems, t.Salt}
}

// entriesOf returns the family of the index with an ID. That ID is random, so it serves as the salt.
func entriesOf(id string, tagged bool) family {
	if !tagged {
		return family{prefix: "x" + id}
	}
	return family{"x" + id + shard.TagEnd, id}
}

// isTagged reports whether the row of an item has TaggedFormat.
func isTagged(row []byte) bool { return bytes.HasPrefix(row, []byte(taggedItems)) }

func (f family) hashBytes() int {
	if f.salt == "" {
		return shortHash
	}
	return taggedHash
}

// route returns the prefix, H, P and the separator, with room for a short sort key.
func (f family) route(partition []byte) []byte {
	var buffer [128]byte
	sum := sha256.Sum256(append(append(buffer[:0], f.salt...), partition...))
	b := hex.AppendEncode(append(make([]byte, 0, 96), f.prefix...), sum[:f.hashBytes()])
	return append(base64.RawURLEncoding.AppendEncode(b, partition), Separator...)
}

// segmentStart returns the first key of one of total equal intervals of the hash, or the family's end if segment is total.
func (f family) segmentStart(segment, total int64) []byte {
	if segment == total {
		return kv.Prefix([]byte(f.prefix)).End
	}
	hash, _ := bits.Div64(uint64(segment), 0, uint64(total))
	return hex.AppendEncode([]byte(f.prefix), binary.BigEndian.AppendUint64(nil, hash)[:f.hashBytes()])
}
