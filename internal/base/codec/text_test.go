package codec

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"
	"unicode/utf8"
)

// The digests cover, in order, the characters that strconv.IsPrint accepts in Go 1.26.3 and in Go 1.27.5.
func TestPrintableCharactersDoNotDependOnTheBuild(t *testing.T) {
	for want, isPrintable := range map[string]func(string) bool{
		"092ac4a79b54597be48c18b81470e18e593c41fcb38b08c529c8f829ca01cc9a": IsPrintableInUnicode15,
		"ce4cfd743500037af76a40450aef98e46d0269b84175794e396c3be7ba1e2ca8": IsPrintable,
	} {
		var all []byte
		for r := range rune(utf8.MaxRune + 1) {
			if utf8.ValidRune(r) && isPrintable(string(r)) {
				all = utf8.AppendRune(all, r)
			}
		}
		if got := sha256.Sum256(all); hex.EncodeToString(got[:]) != want {
			t.Errorf("the printable characters have the digest %x, want %s", got, want)
		}
	}
}

type twoLines [2]string

func (l *twoLines) Code(c *Coder) { c.Text(&l[0], &l[1]) }

func TestRecentCharactersDecodeAndAreReported(t *testing.T) {
	for lines, want := range map[twoLines]bool{
		{"zürich", "\U0001FAE8"}: false, {"a\U0001FAE9", "b"}: true, {"a", "\U0001FAEAb"}: true,
	} {
		var got twoLines
		if err := Decode(Encode(&lines), &got); err != nil || got != lines || NeedsUnicode17(&got) != want {
			t.Errorf("%+q decodes as %+q (%v); it should need Unicode 17: %t", lines, got, err, want)
		}
	}
}
