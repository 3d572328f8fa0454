package inject

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
)

// FlipContent flips a bit in every copy of some content that the stores below a stopped node's
// directory have in files with an extension, such as ".sst" or ".tree". It returns their number.
func FlipContent(dir, extension string, content []byte) (flipped int, err error) {
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != extension || filepath.Base(filepath.Dir(path)) != "rows" {
			return err
		}
		file, err := os.ReadFile(path)
		for at := bytes.LastIndex(file, content); at >= 0 && err == nil; at = bytes.LastIndex(file[:at], content) {
			err = Bit{path, int64(at), 1}.Flip()
			flipped++
		}
		return err
	})
	return flipped, err
}
