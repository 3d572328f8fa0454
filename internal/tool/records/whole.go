package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/input"
)

// With Options.KeyField, one field of a record is the key, and the whole record is the value, as a JSON object.

// parseWholeObject reads such a record in a JSON format. The value is its text without white space.
func parseWholeObject(text []byte, keyField string) (put Pair, _ error) {
	if err := input.CheckJSON(text); err != nil {
		return put, err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	if token, err := d.Token(); err != nil || token != json.Delim('{') {
		return put, errNoObject
	}
	for d.More() {
		var content json.RawMessage
		name, err := d.Token()
		if err == nil {
			err = d.Decode(&content)
		}
		if err == nil && name == keyField {
			if put.Key != nil {
				return put, fmt.Errorf("%q is given twice", keyField)
			}
			put.Key, err = keyIn(content)
		}
		if err != nil {
			return put, plain(err)
		}
	}
	if err := endObject(d); err != nil {
		return put, err
	}
	if put.Key == nil {
		return put, fmt.Errorf("the record has no field %q", keyField)
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, text)
	put.Value, put.Unique = compact.Bytes(), true
	return put, err
}

// keyIn returns a string's content, or a number as it is written. The result is not nil on success.
func keyIn(content json.RawMessage) ([]byte, error) {
	switch first := content[0]; {
	case first == '"':
		var text string
		err := json.Unmarshal(content, &text)
		return []byte(text), err
	case first == '-' || '0' <= first && first <= '9':
		return content, nil
	}
	return nil, errors.New("the key is neither a string nor a number")
}

// checkFieldNames refuses a header whose cells cannot be the names of a JSON object.
func checkFieldNames(header []string, line int64) error {
	seen := map[string]bool{}
	for _, cell := range header {
		name := strings.TrimSpace(cell)
		if !utf8.ValidString(name) {
			return fmt.Errorf("the header on line %d is not UTF-8: name its encoding with --encoding", line)
		} else if seen[name] {
			return fmt.Errorf("the header on line %d has more than one column %.40q: rename one", line, name)
		}
		seen[name] = true
	}
	return nil
}

// wholeRow returns the cells of a CSV row as strings under the names of their columns.
func wholeRow(header, cells []string) ([]byte, error) {
	if slices.ContainsFunc(cells, func(cell string) bool { return !utf8.ValidString(cell) }) {
		return nil, input.ErrNotUTF8
	}
	object := []byte{'{'}
	for i, name := range header {
		object = append(appendString(append(appendString(object, strings.TrimSpace(name)), ':'), cells[i]), ',')
	}
	object[len(object)-1] = '}'
	return object, nil
}
