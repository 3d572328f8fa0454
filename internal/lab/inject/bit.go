package inject

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
)

// Bit is one bit of a file.
type Bit struct {
	Path   string
	Offset int64
	mask   byte
}

// RandomBit chooses a bit in one of some files. Its byte is not zero, because most of a
// preallocated file is unused.
func RandomBit(paths []string, random *rand.Rand) (Bit, error) {
	for _, i := range random.Perm(len(paths)) {
		content, err := os.ReadFile(paths[i])
		if err != nil {
			return Bit{}, err
		}
		for used := slices.ContainsFunc(content, func(b byte) bool { return b != 0 }); used; {
			if at := random.IntN(len(content)); content[at] != 0 {
				return Bit{paths[i], int64(at), 1 << random.IntN(8)}, nil
			}
		}
	}
	return Bit{}, errors.New("the node has no data yet")
}

// Flip inverts the bit, so a second call repairs the file.
func (b Bit) Flip() error {
	file, err := os.OpenFile(b.Path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	content := []byte{0}
	if _, err = file.ReadAt(content, b.Offset); err == nil {
		content[0] ^= b.mask
		_, err = file.WriteAt(content, b.Offset)
	}
	return errors.Join(err, file.Close())
}

func (b Bit) String() string { return fmt.Sprintf("byte %d of %s", b.Offset, b.Path) }
