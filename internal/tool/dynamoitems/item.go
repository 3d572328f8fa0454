package dynamoitems

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/records"
)

// put returns the record that stores an item, if PutItem would accept that.
func put(table *schema.Table, raw []byte) (pair records.Pair, _ error) {
	item, err := parseItem(raw)
	if err != nil {
		return pair, err
	}
	if pair.Key, err = table.RowOfItem(item); err != nil {
		return pair, plain(err)
	}
	pair.Value = attr.Encode(item)
	return pair, plain(table.CheckIndexKeys(nil, item))
}

// change returns the record for a line of an incremental export. Without an image, it deletes the item.
func change(table *schema.Table, keys, image []byte) (pair records.Pair, _ error) {
	key, err := parseItem(keys)
	if err != nil {
		return pair, err
	}
	row, err := table.RowOfKey(key)
	if err != nil || image == nil {
		pair.Key = row
		return pair, plain(err)
	}
	if pair, err = put(table, image); err == nil && !bytes.Equal(pair.Key, row) {
		return pair, errors.New(`"NewImage" has another key than "Keys"`)
	}
	return pair, err
}

var errTooLarge = fmt.Errorf("the item is larger than %s", input.Size(attr.MaxItemSize))

// parseItem reads valid JSON. Package json silently drops a repeated name or an unknown type, and reads null
// as an empty string. Each of those changes the number of strings, so parseItem compares that.
func parseItem(raw []byte) (attr.Map, error) {
	if err := input.CheckJSON(raw); err != nil {
		return nil, err
	}
	tokens := countTokens(raw)
	if tokens.depth > maxJSONDepth {
		return nil, plain(attr.ErrTooDeep)
	}
	if max(tokens.commas, tokens.containers) > attr.MaxItemSize { // each adds to the size, and takes far more memory than text
		return nil, errTooLarge
	}
	var given attr.JSONMap
	if err := json.Unmarshal(raw, &given); err != nil {
		if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok {
			return nil, fmt.Errorf("a binary value is not base64: %w", corrupt)
		}
		if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, fmt.Errorf(`the item has a JSON %s where DynamoDB JSON has none: write values as {"S":"text"} or {"N":"1"}`, mismatch.Value)
		}
		return nil, err
	}
	item, err := given.Map()
	switch {
	case err != nil:
		return nil, plain(err)
	case item.Size() > attr.MaxItemSize:
		return nil, errTooLarge
	case stringsIn(item) != tokens.strings:
		return nil, errors.New("the item repeats a name, or has an unknown type or a stray null")
	}
	return item, nil
}

// maxJSONDepth has the item, and a value with its list, map or set for each level.
const maxJSONDepth = 1 + 2*attr.MaxDepth

// tokenCounts describes valid JSON.
type tokenCounts struct {
	strings, commas int
	containers      int // objects and arrays
	depth           int // of the deepest
}

func countTokens(raw []byte) (n tokenCounts) {
	inString, level := false, 0
	for i := 0; i < len(raw); i++ {
		switch c := raw[i]; {
		case c == '\\':
			i++
		case c == '"':
			if inString = !inString; inString {
				n.strings++
			}
		case inString:
		case c == ',':
			n.commas++
		case c == '{', c == '[':
			level++
			n.containers, n.depth = n.containers+1, max(n.depth, level)
		case c == '}', c == ']':
			level--
		}
	}
	return n
}

// stringsIn counts the strings in the JSON of a value, without its own type.
func stringsIn(v attr.Value) (n int) {
	switch v := v.(type) {
	case attr.Bool, attr.Null:
	case attr.Set:
		n = len(v.Members)
	case attr.List:
		for _, element := range v {
			n += 1 + stringsIn(element)
		}
	case attr.Map:
		for _, element := range v {
			n += 2 + stringsIn(element)
		}
	default:
		n = 1
	}
	return n
}

// plain drops the name of the API's exception from an error, which may be nil.
func plain(err error) error {
	if e, ok := errors.AsType[*apierr.Error](err); ok {
		return fmt.Errorf("%.300s", e.Message)
	}
	return err
}
