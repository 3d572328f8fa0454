package series

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"io/fs"

	"filippo.io/age"
)

func (p Part) name() string { return hex.EncodeToString(p.Digest[:]) }

func (s Series) object(p Part) string { return s.parts() + "/" + p.name() }

// Present returns a FileError unless a part exists, has its size, and is not known to be archived.
func (s Series) Present(p Part) error {
	size, err := s.store.Size(s.object(p))
	if err == nil && size != p.Size {
		err = errSize
	}
	return s.fileError(s.object(p), err)
}

// Check returns a FileError unless a part has its digest. It needs no identity.
func (s Series) Check(p Part) error { return s.checkWith(p, drain) }

// checkWith is Check for a caller that also reads the stored bytes.
func (s Series) checkWith(p Part, read func(io.Reader) error) error {
	f, err := s.openStored(p)
	if err == nil {
		err = cmp.Or(read(f), drain(f), f.Close())
	}
	err = s.fileError(s.object(p), err)
	if file, ok := err.(*FileError); ok && !errors.Is(err, fs.ErrNotExist) { // Present finds a missing one
		file.part = &p
	}
	return err
}

// Content returns a part of at most limit bytes.
func (s Series) Content(p Part, limit int64) ([]byte, error) {
	if p.Size > limit {
		return nil, s.fileError(s.object(p), errSize)
	}
	raw, err := readAll(s.openPart(p))
	return raw, s.fileError(s.object(p), err)
}

func readAll(f io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(f)
	return raw, cmp.Or(err, f.Close())
}

func drain(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}

// filtered is a reader on top of an open object.
type filtered struct {
	io.Reader
	io.Closer
}

// openPart returns the content of a part. Only reading it to the end checks its digest.
func (s Series) openPart(p Part) (io.ReadCloser, error) {
	f, err := s.openStored(p)
	if err != nil || !s.encrypted {
		return f, err
	}
	plain, err := age.Decrypt(f, s.identities...)
	if err != nil {
		return nil, cmp.Or(drain(f), f.Close(), errDecryption)
	}
	return filtered{plain, f}, nil
}

// openStored is openPart without decryption.
func (s Series) openStored(p Part) (io.ReadCloser, error) {
	f, err := s.openBounded(s.object(p), p.Size)
	if err != nil {
		return nil, err
	}
	return &checked{f, sha256.New(), p}, nil
}

func (s Series) openBounded(name string, limit int64) (io.ReadCloser, error) {
	size, err := s.store.Size(name)
	if err != nil {
		return nil, err
	} else if size > limit {
		return nil, errSize
	}
	return s.store.Open(name, 0, size)
}

// checked ends with errChecksum instead of io.EOF unless it has read its part.
type checked struct {
	io.ReadCloser
	sum  hash.Hash
	part Part
}

func (c *checked) Read(b []byte) (int, error) {
	n, err := c.ReadCloser.Read(b)
	c.sum.Write(b[:n])
	if errors.Is(err, io.EOF) && !bytes.Equal(c.sum.Sum(nil), c.part.Digest[:]) {
		err = errChecksum
	}
	return n, err
}
