package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

var jsonStrings = map[string]error{
	`"plain"`: nil, `"é€😀"`: nil, `"\ud83d\ude00"`: nil, `"\ufffd"`: nil, "\"\ufffd\"": nil, `"\\ud800"`: nil, `"\u00e9\n"`: nil, `"cut\`: nil,
	`"\ud800"`: ErrHalfCharacter, `"\udc00\ud800"`: ErrHalfCharacter, `"\ud800\u0041"`: ErrHalfCharacter, `"\\\uDFFF"`: ErrHalfCharacter,
	"\"\xff\"": ErrNotUTF8, "\"\xed\xa0\x80\"": ErrNotUTF8, "\"\xe2\x82": ErrNotUTF8,
}

func TestJSONThatWouldBeAlteredIsRefused(t *testing.T) {
	for text, want := range jsonStrings {
		if err := CheckJSON([]byte(text)); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", text, err, want)
		}
		if err := DecodeJSON(strings.NewReader(text), new(string)); want != nil && err == nil {
			t.Errorf("%q is decoded", text)
		}
	}
}

func TestJSONPassesOnTheErrorOfItsSource(t *testing.T) {
	cut := io.MultiReader(strings.NewReader(`"\ud83d`), iotest.ErrReader(io.ErrClosedPipe))
	if err := DecodeJSON(cut, new(string)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
}

func FuzzJSON(f *testing.F) {
	for text := range jsonStrings {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Default, text, func(b []byte) { _ = CheckJSON(b) })
		whole := CheckJSON(text)
		var decoded, strictly string
		if json.Unmarshal(text, &decoded) != nil {
			return
		}
		if err := DecodeJSON(bytes.NewReader(text), &strictly); (err == nil) != (whole == nil) || err == nil && strictly != decoded {
			t.Fatalf("the decoder returns %q and %v, and the check %v", strictly, err, whole)
		}
		mayHave := bytes.Contains(text, []byte("\ufffd")) || bytes.Contains(bytes.ToLower(bytes.ToValidUTF8(text, nil)), []byte(`\ufffd`))
		if altered := strings.Contains(decoded, "\ufffd"); !mayHave && altered != (whole != nil) {
			t.Fatalf("it decodes to %q, and the check returns %v", decoded, whole)
		}
	})
}
