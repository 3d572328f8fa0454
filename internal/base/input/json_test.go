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
		for spaces := 4080; spaces <= 4100; spaces++ { // the reader's buffer ends at each byte
			padded := strings.Repeat(" ", spaces) + text
			read, err := io.ReadAll(JSON(strings.NewReader(padded)))
			if !errors.Is(err, want) || !errors.Is(CheckJSON([]byte(padded)), want) || (err == nil && string(read) != padded) {
				t.Fatalf("%q after %d spaces: read %d bytes with %v, want %v", text, spaces, len(read), err, want)
			}
		}
	}
}

func TestJSONPassesOnTheErrorOfItsSource(t *testing.T) {
	cut := io.MultiReader(strings.NewReader(`"\ud83d`), iotest.ErrReader(io.ErrClosedPipe))
	if _, err := io.ReadAll(JSON(cut)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
}

func FuzzJSON(f *testing.F) {
	for text := range jsonStrings {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var whole error
		allocs.Decoder(t, allocs.Default, text, func(b []byte) { whole = CheckJSON(b) })
		if _, err := io.ReadAll(JSON(iotest.OneByteReader(bytes.NewReader(text)))); !errors.Is(err, whole) {
			t.Fatalf("the reader returns %v, and the check %v", err, whole)
		}
		var decoded string
		if json.Unmarshal(text, &decoded) != nil {
			return
		}
		mayHave := bytes.Contains(text, []byte("\ufffd")) || bytes.Contains(bytes.ToLower(bytes.ToValidUTF8(text, nil)), []byte(`\ufffd`))
		if altered := strings.Contains(decoded, "\ufffd"); !mayHave && altered != (whole != nil) {
			t.Fatalf("it decodes to %q, and the check returns %v", decoded, whole)
		}
	})
}
