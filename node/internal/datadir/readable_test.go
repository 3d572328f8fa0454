package datadir

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// badBlock is a file in which every read fails that touches one offset.
type badBlock struct {
	*bytes.Reader
	offset int64
	err    error
}

func (b badBlock) ReadAt(p []byte, at int64) (int, error) {
	if at <= b.offset && b.offset < at+int64(len(p)) {
		return 0, b.err
	}
	return b.Reader.ReadAt(p, at)
}

func TestOnlyBadSectorsAreCopiedAsZeros(t *testing.T) {
	content := bytes.Repeat([]byte{1}, 10*storage.BlockSize+100)
	for at := 0; at < len(content); at += storage.BlockSize {
		read := func(cause error) ([]byte, int, error) {
			f := &readableFile{disk: &readableFS{}, content: badBlock{bytes.NewReader(content), int64(at), cause}, size: int64(len(content))}
			var copied bytes.Buffer
			_, err := io.Copy(struct{ io.Writer }{&copied}, f) // in whole blocks, as to a file
			return copied.Bytes(), f.disk.unreadable, err
		}
		want := slices.Clone(content)
		clear(want[at:min(at+storage.BlockSize, len(want))])
		if got, unreadable, err := read(syscall.EIO); err != nil || unreadable != 1 || !bytes.Equal(got, want) {
			t.Errorf("with a bad block at %d: %d bytes, %d unreadable blocks, %v", at, len(got), unreadable, err)
		}
		if _, _, err := read(syscall.ESTALE); !errors.Is(err, syscall.ESTALE) {
			t.Errorf("another error becomes %v", err)
		}
	}
}
