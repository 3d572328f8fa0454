package files

import (
	"bytes"
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/wire"
)

func TestFormatOfALaterBuildIsNotCalledDamaged(t *testing.T) {
	for _, text := range [][]byte{
		[]byte("tagma 99\nanything else\n"),
		Format{Layout: NewestLayout, Requires: protocol.Upgrade{Version: protocol.Newest + 1}}.Encode(),
	} {
		if _, err := decodeFormat(text); !errors.Is(err, protocol.ErrOtherVersion) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzFormat(f *testing.F) {
	f.Add(Format{Layout: FirstLayout, Node: 3}.Encode())
	f.Add(Format{Layout: NewestLayout, Requires: protocol.Upgrade{Version: 2, Fingerprint: wire.Digest{1}}}.Encode())
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Default, text, func(b []byte) { _, _ = decodeFormat(b) })
		format, err := decodeFormat(text)
		if err == nil && (!bytes.Equal(format.Encode(), text) || format.Layout > NewestLayout || format.Requires.Version > protocol.Newest) {
			t.Fatalf("accepted as %+v", format)
		}
	})
}
