package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
)

const (
	// MaxFrame is the most bytes a frame may have: a protocol frame of 4 MiB
	// and 4 KiB for what its sender puts around it.
	MaxFrame = 4<<20 + 4<<10

	headerBytes = 4
	chunkBytes  = 64 << 10
	// frameOverhead is what a queued frame is charged beyond its bytes, so that
	// a flood of tiny frames is bounded too.
	frameOverhead = 64

	// Any connection may hold a frame of smallFrame bytes in each direction, and LinkBytes counts that.
	// Longer frames draw on what the connections of a key share.
	smallFrame = 4 << 10
	// spareChunks is how many connections of a key can hold a frame of up to chunkBytes, whatever its others do.
	spareChunks = 64
)

var errFrameLength = errors.New("frame length out of bounds")

// frameCost is what a queue charges for a frame.
func frameCost(frame []byte) int { return len(frame) + frameOverhead }

// exceeds reports whether a cost is too much for queues of one key that hold so much already, and share
// a bound. Empty queues take anything. alone says that nothing waits on this connection, which may then exceed the bound a little.
func exceeds(bound, held, cost int, alone bool) bool {
	switch {
	case held == 0 || alone && cost <= smallFrame+frameOverhead:
		return false
	case alone && cost <= chunkBytes+frameOverhead:
		bound += spareChunks * (chunkBytes + frameOverhead)
	}
	return held+cost > bound
}

// readFrame reads one frame from r; header is scratch space of headerBytes.
// A frame up to 64 KiB is one allocation. A longer one is gathered in chunks
// and joined when its last byte is here: a length is only a claim, and a peer
// must send a megabyte to make us hold a megabyte (T3). Before it allocates, it asks admit
// for that length, which may wait, or answer false: net.ErrClosed.
// The error is errFrameLength for a length of 0 or beyond MaxFrame, else r's,
// and io.ErrUnexpectedEOF for a frame cut short.
func readFrame(r io.Reader, header []byte, admit func(length int) bool) ([]byte, error) {
	if _, err := io.ReadFull(r, header[:headerBytes]); err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(header)) // int64: it may not fit an int of 32 bits
	if length == 0 || length > MaxFrame {
		return nil, fmt.Errorf("%w: %d bytes, allowed are 1 to %d", errFrameLength, length, MaxFrame)
	}
	if !admit(int(length)) {
		return nil, net.ErrClosed
	}
	if length <= chunkBytes {
		return readChunk(r, int(length))
	}
	var chunks [][]byte
	for left := int(length); left > 0; {
		chunk, err := readChunk(r, min(left, chunkBytes))
		if err != nil {
			return nil, err
		}
		chunks = append(chunks, chunk)
		left -= len(chunk)
	}
	frame := make([]byte, 0, length)
	for _, chunk := range chunks {
		frame = append(frame, chunk...)
	}
	return frame, nil
}

func readChunk(r io.Reader, length int) ([]byte, error) {
	chunk := make([]byte, length)
	if err := readPromised(r, chunk); err != nil {
		return nil, err
	}
	return chunk, nil
}

// readPromised reads bytes that a header has promised.
func readPromised(r io.Reader, b []byte) error {
	_, err := io.ReadFull(r, b)
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
