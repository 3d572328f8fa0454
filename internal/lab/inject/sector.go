package inject

import (
	"errors"
	"os"
)

// ZeroSector zeroes the aligned sector of so many bytes that holds the bit, up to the end of the file.
func (b Bit) ZeroSector(size int64) error {
	file, err := os.OpenFile(b.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	info, err := file.Stat()
	if start := b.Offset / size * size; err == nil {
		_, err = file.WriteAt(make([]byte, max(0, min(size, info.Size()-start))), start)
	}
	return errors.Join(err, file.Close())
}
