package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

var (
	firstSum, secondSum = strings.Repeat("a", 64), strings.Repeat("b", 64)
	twoChecksums        = firstSum + "  manifest\n" + secondSum + "  rows/1.sst\n"
)

func TestChecksumsAreComparedByFile(t *testing.T) {
	for _, c := range []struct{ listed, want string }{
		{strings.ReplaceAll(twoChecksums, "\n", " \r\n\r\n"), "<nil>"},
		{"# Monday\n" + strings.ToUpper(secondSum) + " *./rows/1.sst\n" + firstSum + "\tmanifest", "<nil>"},
		{"", `"manifest" is not listed`},
		{twoChecksums + "junk", `"junk" is not a checksum`},
		{twoChecksums + firstSum + "  epochs", `"epochs" is missing`},
		{secondSum + "  manifest\n" + twoChecksums, `"manifest" is missing or has changed`},
	} {
		if err := compareChecksums(c.listed, twoChecksums); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: got %v, want %s", c.listed, err, c.want)
		}
	}
}

func FuzzChecksums(f *testing.F) {
	f.Add(twoChecksums)
	f.Fuzz(func(t *testing.T, listed string) {
		allocs.Decoder(t, allocs.Default, listed, func(s string) { _ = compareChecksums(s, twoChecksums) })
		lower := strings.ToLower(listed)
		if compareChecksums(listed, twoChecksums) == nil && (!strings.Contains(lower, firstSum) || !strings.Contains(lower, secondSum)) {
			t.Errorf("%q is accepted", listed)
		}
	})
}
