package series

import (
	"bytes"
	"compress/flate"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
)

// The chunks take turns at both encoders, and the standard library reads the stream.
func TestCompressedChunksFormOneStream(t *testing.T) {
	random := make([]byte, chunkBytes)
	must(rand.NewChaCha8([32]byte{}).Read(random))
	text, repeated := hex.AppendEncode(nil, random[:chunkBytes/2]), bytes.Repeat(random[:1024], chunkBytes/1024)
	all := slices.Concat(text, repeated, random, repeated, text)
	for _, size := range []int{0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 2 * chunkBytes, len(all) - 1, len(all)} {
		var stream bytes.Buffer
		if err := compress(&stream, bytes.NewReader(all[:size])); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(flate.NewReader(&stream))
		if err != nil || !bytes.Equal(got, all[:size]) || stream.Len() > 0 {
			t.Errorf("%d bytes come back as %d, and %d follow the stream: %v", size, len(got), stream.Len(), err)
		}
	}
}
