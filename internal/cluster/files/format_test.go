package files

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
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

func TestMarksNeverFall(t *testing.T) {
	dir := t.TempDir()
	if err := WriteFile(filepath.Join(dir, FormatFile), Format{Layout: FirstLayout}.Encode(), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, u := range []protocol.Upgrade{{Version: protocol.V6, Machine: 2}, {Version: protocol.V5, Machine: 3}, {Version: protocol.V6}, {Version: protocol.V6, Machine: 2}} {
		if err := errors.Join(Require(dir, u), RaiseLayout(dir)); err != nil {
			t.Fatal(err)
		}
	}
	want := Format{Layout: machineLayout, Requires: protocol.Upgrade{Version: protocol.V6, Machine: 3}}
	if got, err := ReadFormat(dir); err != nil || got != want {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

func FuzzFormat(f *testing.F) {
	f.Add(Format{Layout: FirstLayout, Node: 3}.Encode())
	f.Add(Format{Layout: NewestLayout, Requires: protocol.Upgrade{Version: 2, Fingerprint: wire.Digest{1}}}.Encode())
	f.Add(Format{Layout: machineLayout, Requires: protocol.Upgrade{Version: protocol.V6, Machine: 2}}.Encode())
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Default, text, func(b []byte) { _, _ = decodeFormat(b) })
		format, err := decodeFormat(text)
		if err == nil && (!bytes.Equal(format.Encode(), text) || format.Layout > machineLayout || format.Requires.Version > protocol.Newest) {
			t.Fatalf("accepted as %+v", format)
		}
	})
}
