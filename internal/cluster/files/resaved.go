package files

import (
	"bytes"
	"encoding/json"
	"reflect"
	"unicode/utf8"
)

// sameJSON reports whether two valid JSON texts differ only in white space, the
// order of fields and escapes. Unlike decoding into a struct, it notices fields
// that are repeated, missing, null or spelled in another case.
func sameJSON(a, b []byte) bool {
	var x, y any
	return bytes.Equal(a, b) || utf8.Valid(a) && utf8.Valid(b) && countTokens(a) == countTokens(b) &&
		json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil && reflect.DeepEqual(x, y)
}

// countTokens exposes repeated fields, which decoding would drop.
func countTokens(text []byte) (n int) {
	for d := json.NewDecoder(bytes.NewReader(text)); ; n++ {
		if _, err := d.Token(); err != nil {
			return n
		}
	}
}
