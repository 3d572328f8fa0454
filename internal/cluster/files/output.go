package files

import (
	"bufio"
	"cmp"
	"io"
	"io/fs"
	"os"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// WriteOutput is StreamOutput for content that is in memory.
func WriteOutput(path string, content []byte) error {
	return StreamOutput(path, func(out io.Writer) error {
		_, err := out.Write(content)
		return err
	})
}

// StreamOutput creates or replaces a file that holds no secret, unless write or any of its writes fails.
// A pipe, a device or a link such as /dev/stdout must not be replaced, so it is written in place.
func StreamOutput(path string, write func(out io.Writer) error) error {
	mode := fs.FileMode(0o644)
	old, err := os.Lstat(path)
	if err == nil && !old.Mode().IsRegular() {
		f, err := asowner.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
		if err != nil {
			return err
		}
		return cmp.Or(buffered(f, write), f.Close())
	}
	if err == nil {
		mode = old.Mode().Perm()
	}
	part, err := createPartial(path, mode)
	if err != nil {
		return err
	}
	defer part.Discard()
	if err := buffered(part, write); err != nil {
		return err
	}
	return part.Commit()
}

func buffered(to io.Writer, write func(io.Writer) error) error {
	out := bufio.NewWriter(to)
	return cmp.Or(write(out), out.Flush())
}
