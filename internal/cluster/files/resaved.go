package files

import (
	"bytes"
	"encoding/json/jsontext"
)

// sameJSON reports whether two JSON texts differ only in white space, the order of fields and escapes.
// Unlike decoding into a struct, it notices fields that are repeated, missing, null or spelled in another case.
func sameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, y := jsontext.Value(a).Clone(), jsontext.Value(b).Clone()
	return x.Canonicalize() == nil && y.Canonicalize() == nil && bytes.Equal(x, y)
}
