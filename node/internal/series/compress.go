package series

import (
	"bytes"
	"errors"
	"io"

	"github.com/klauspost/compress/flate"
)

// The fast levels of DEFLATE store a block in which they find no repetition as it is, although Huffman
// codes alone halve hexadecimal text. The levels that do better are several times slower. So each chunk is
// compressed at a fast level first, and again with only Huffman codes unless that has halved it.
// A flushed chunk refers to no other, so the chunks of both encoders form one stream.
const (
	chunkBytes = 256 << 10
	fastLevel  = 2
)

// chunkEncoder compresses one chunk at a time at one level.
type chunkEncoder struct {
	deflate *flate.Writer
	out     bytes.Buffer
}

func newChunkEncoder(level int) *chunkEncoder {
	deflate, _ := flate.NewWriter(nil, level) // only an unknown level fails
	return &chunkEncoder{deflate: deflate}
}

// encode returns bytes that are valid until its next call. Only the last chunk ends the stream.
func (e *chunkEncoder) encode(chunk []byte, last bool) []byte {
	e.out.Reset()
	e.deflate.Reset(&e.out)
	_, _ = e.deflate.Write(chunk) // writes to a buffer cannot fail
	if last {
		_ = e.deflate.Close()
	} else {
		_ = e.deflate.Flush()
	}
	return e.out.Bytes()
}

// compress writes one DEFLATE stream.
func compress(to io.Writer, plain io.Reader) error {
	fast, huffman, chunk := newChunkEncoder(fastLevel), newChunkEncoder(flate.HuffmanOnly), make([]byte, chunkBytes)
	for last := false; !last; {
		n, err := io.ReadFull(plain, chunk)
		if last = errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF); err != nil && !last {
			return err
		}
		smallest := fast.encode(chunk[:n], last)
		if len(smallest) > n/2 {
			if other := huffman.encode(chunk[:n], last); len(other) < len(smallest) {
				smallest = other
			}
		}
		if _, err := to.Write(smallest); err != nil {
			return err
		}
	}
	return nil
}
