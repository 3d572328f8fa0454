package records

import (
	"encoding/json"
	"strings"
	"testing"
)

// The decoder leaves the comma or colon before a faulty value unread.
func TestNextLineIsThatOfTheFaultyValue(t *testing.T) {
	for _, text := range []string{"[1,\n\n{oops}]", "{\"header\":\n\n{oops}}", "{\"header\"\n:\n{oops}}"} {
		s := NewJSONStream(strings.NewReader(text), MaxRecord)
		for range 2 {
			if _, err := s.Token(); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Decode(new(json.RawMessage)); err == nil || s.NextLine() != 3 {
			t.Errorf("%q fails on line %d, want line 3: %v", text, s.NextLine(), err)
		}
	}
}
