package disksort

import (
	"bufio"
	"io"
	"os"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// Scratch is a temporary file that is first appended to, and then read. Its first byte creates it.
type Scratch struct {
	Dir     string
	file    *os.File
	release func()
	out     *bufio.Writer
	size    int64
}

// Extent is a part of a scratch file. Its fields are exported for encoding/binary.
type Extent struct{ Offset, Length int64 }

// Append returns where it has put the data.
func (s *Scratch) Append(data []byte) (_ Extent, err error) {
	if len(data) == 0 {
		return Extent{}, nil
	}
	if s.file == nil {
		if s.file, s.release, err = TempFile(s.Dir); err != nil {
			return Extent{}, err
		}
		s.out = bufio.NewWriterSize(s.file, 64<<10)
	}
	at := Extent{s.size, int64(len(data))}
	s.size += at.Length
	_, err = s.out.Write(data)
	return at, err
}

// flush must precede the reads.
func (s *Scratch) flush() error {
	if s.file == nil {
		return nil
	}
	return s.out.Flush()
}

func (s *Scratch) reader(at Extent) io.Reader {
	return io.NewSectionReader(s.file, at.Offset, at.Length)
}

// Read returns what was appended. It may be called only from Map.Each.
func (s *Scratch) Read(at Extent) ([]byte, error) {
	data := make([]byte, at.Length)
	_, err := io.ReadFull(s.reader(at), data)
	return data, err
}

// Close deletes the file.
func (s *Scratch) Close() {
	if s.file != nil {
		s.release()
	}
}

// TempFile creates a private file that disappears with the process, where the system allows that.
func TempFile(dir string) (_ *os.File, release func(), _ error) {
	f, err := asowner.CreateTemp(dir, ".tagma-")
	if err != nil {
		return nil, nil, err
	}
	named := asowner.Remove(f.Name()) != nil
	return f, func() {
		_ = f.Close() // nobody needs its content any more
		if named {
			_ = asowner.Remove(f.Name())
		}
	}, nil
}
