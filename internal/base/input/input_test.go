package input

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestLimit(t *testing.T) {
	for text, want := range map[string]error{"": nil, "abc": nil, "abcd": LimitError(3), "abcde": LimitError(3)} {
		for _, r := range []io.Reader{strings.NewReader(text), iotest.DataErrReader(strings.NewReader(text))} {
			if got, err := io.ReadAll(Limit(r, 3)); err != want || err == nil && string(got) != text {
				t.Errorf("%q: %q, %v", text, got, err)
			}
		}
	}
}

func TestLines(t *testing.T) {
	lines := NewLines(strings.NewReader("abc\nabcd\n\n"+strings.Repeat("x", 10000)+"\nz"), 3)
	for i, want := range []struct {
		line string
		err  error
	}{{"abc", nil}, {"", LimitError(3)}, {"", nil}, {"", LimitError(3)}, {"z", nil}, {"", io.EOF}} {
		if got, err := lines.Next(); string(got) != want.line || err != want.err {
			t.Errorf("line %d: %q, %v", i+1, got, err)
		}
	}
}

func TestDamagedTextIsRefused(t *testing.T) {
	for _, raw := range []string{"\xff\xfea\x00b", "\xff\xfea\x00\x00\xd8b\x00"} {
		if got, err := DecodeText([]byte(raw)); !errors.Is(err, ErrEncoding) {
			t.Errorf("%q: %q, %v", raw, got, err)
		}
	}
}

func TestUTF8PassesUnchanged(t *testing.T) {
	for _, text := range []string{"", "a", "\ufffd", "a\xff\ufffdb"} {
		for _, mark := range []string{"", "\ufeff"} {
			if got, err := DecodeText([]byte(mark + text)); err != nil || string(got) != text {
				t.Errorf("%q: %q, %v", mark+text, got, err)
			}
		}
	}
}

// FuzzText checks that UTF-16 is either refused or decoded without loss.
func FuzzText(f *testing.F) {
	f.Add("\x00a\xff\xfd\xd8\x3d\xde\x00")
	f.Add("a😀")
	f.Fuzz(func(t *testing.T, data string) {
		allocs.Decoder(t, allocs.Default, []byte("\xfe\xff"+data), func(b []byte) { _, _ = DecodeText(b) })
		utf16 := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewEncoder()
		if text, err := DecodeText([]byte("\xfe\xff" + data)); err == nil {
			if again, err := utf16.Bytes(text); err != nil || string(again) != data {
				t.Errorf("%q is read as %q", data, text)
			}
		}
		if raw, err := utf16.String("\ufeff" + data); err == nil && utf8.ValidString(data) && !strings.Contains(data, "\ufffd") {
			if text, err := DecodeText([]byte(raw)); err != nil || string(text) != data {
				t.Errorf("%q comes back as %q, %v", data, text, err)
			}
		}
	})
}
