package codec

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"
	"unicode/utf8"
)

// The digest covers, in order, the characters that strconv.IsPrint accepts in Go 1.26.3.
func TestPortableCharactersDoNotDependOnTheBuild(t *testing.T) {
	const want = "092ac4a79b54597be48c18b81470e18e593c41fcb38b08c529c8f829ca01cc9a"
	var all []byte
	for r := range rune(utf8.MaxRune + 1) {
		if utf8.ValidRune(r) && IsPortable(string(r)) {
			all = utf8.AppendRune(all, r)
		}
	}
	if got := sha256.Sum256(all); hex.EncodeToString(got[:]) != want {
		t.Errorf("the portable characters have the digest %x, want %s", got, want)
	}
}

// The emoji are of Unicode 15, 16 and 17.
func TestLaterCharactersDecodeButAreNotPortable(t *testing.T) {
	for text, portable := range map[line]bool{"zürich\U0001FAE8": true, "a\U0001FAE9": false, "\U0001FAEAb": false} {
		var got line
		if err := Decode(Encode(&text), &got); err != nil || got != text {
			t.Errorf("%+q decodes as %+q: %v", text, got, err)
		}
		if err := DecodePortable(Encode(&text), new(line)); (err == nil) != portable {
			t.Errorf("%+q in an operation: %v", text, err)
		}
	}
}

func TestQuotePortableEscapesLaterCharacters(t *testing.T) {
	got := QuotePortable("é'\"\n\xff\U0001FAE8\U0001FAE9\u2FFC")
	if want := `"é'\"\n\xff` + "\U0001FAE8" + `\U0001fae9\u2ffc"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
