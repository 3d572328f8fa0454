package health

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

func TestSignedTimeIsReadable(t *testing.T) {
	if got, want := signedTime(1798763089595), "2027-01-01T00:24:49.595Z"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPick(t *testing.T) {
	found := make([]Exhibit, 2)
	found[0].ID, found[1].ID = wire.Digest{0xab, 1}, wire.Digest{0xab, 2}
	for digits, want := range map[string]string{"ab01": "", "ab02": "", "ab": "give more digits", "": "several", "cd": "see `tagma evidence ls`"} {
		x, err := PickExhibit(found, digits)
		if want == "" && (err != nil || hex.EncodeToString(x.ID[:2]) != digits) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, %v", digits, x, err)
		}
	}
}
