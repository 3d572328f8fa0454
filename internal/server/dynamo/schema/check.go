package schema

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// tokenBytes is the length of a token's value: a digest, and the time.
const tokenBytes = sha256.Size + 8

// The keys of the rows that a gateway keeps for itself. Few programs need them, so they are compiled on demand.
var (
	tokenKey = pattern(`^t[0-9a-f]{32}/$`)
	fenceKey = pattern(`^f([0-9]+|:[0-9a-f]{16})/$`)
	cutKey   = pattern(`^m/[A-Z2-7]{8}(begin|end|generations)$`)
	taskKey  = pattern(`^w[a-z]+/(lock|position)$`)
)

func pattern(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}

// DecodeItem reads the value of an item's row. It fails unless the item belongs in that row.
func (t *Table) DecodeItem(row, value []byte) (attr.Map, error) {
	item, err := attr.Decode(value)
	if err != nil {
		return nil, fmt.Errorf("its value is not a stored item: %w", err)
	}
	if !t.belongsIn(row, item) {
		return nil, errors.New("its key does not follow from the key attributes of its item")
	}
	return item, nil
}

func (t *Table) belongsIn(row []byte, item attr.Map) bool {
	own, err := t.RowOfItem(item)
	return err == nil && bytes.Equal(own, row)
}

// IsEntry reports whether a row can be the entry of an index: its value is the key of an item's row, whose hash ends its own key.
func IsEntry(key, value []byte) bool {
	sum := sha256.Sum256(value)
	return bytes.HasPrefix(key, []byte("x")) && bytes.HasSuffix(key, sum[:]) && Items.Contains(value)
}

// CheckRow fails unless a gateway could have stored a row in this table. The row may be from another time, as when
// the writes since a backup are repeated. So it may be an entry of an index that this schema lacks, or another schema.
func (t *Table) CheckRow(key, value []byte) error {
	switch {
	case bytes.Equal(key, Row):
		return t.checkReplacement(value)
	case Items.Contains(key):
		item, err := t.DecodeItem(key, value)
		if err == nil && item.Size() > attr.MaxItemSize {
			return fmt.Errorf("its item exceeds %d bytes", attr.MaxItemSize)
		}
		return err
	case cutKey().Match(key):
		_, err := DecodeCut(value)
		return err
	case IsEntry(key, value),
		tokenKey().Match(key) && len(value) == tokenBytes,
		fenceKey().Match(key),
		taskKey().Match(key) && json.Valid(value):
		return nil
	}
	return errors.New("it is neither an item nor another row that a gateway stores")
}

// checkReplacement refuses a schema under which the table would lose its items.
func (t *Table) checkReplacement(value []byte) error {
	next, err := Decode(value)
	switch {
	case err != nil:
		return fmt.Errorf("it would replace the schema, and %w", err)
	case !slices.Equal(next.Key.Partition, t.Key.Partition) || !slices.Equal(next.Key.Sort, t.Key.Sort):
		return errors.New("it is the schema of a table with other key attributes")
	case next.Salt != t.Salt:
		return errors.New("it is the schema of a table whose rows have other hashes")
	case next.Deleting:
		return errors.New("it is a schema that would make the gateways delete the table")
	}
	return nil
}
