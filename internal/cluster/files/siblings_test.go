package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyManySiblingsShareTheirFiles(t *testing.T) {
	for count, shared := range map[int]bool{linkAbove: false, linkAbove + 1: true} {
		s, first, second := &Siblings{Count: count}, t.TempDir(), t.TempDir()
		for _, dir := range []string{first, second} {
			if err := s.Fill(dir, func() error {
				return errors.Join(WriteFile(filepath.Join(dir, GenesisFile), nil, 0o644), WriteFile(filepath.Join(dir, DirectoryFile), nil, 0o600))
			}); err != nil {
				t.Fatal(err)
			}
		}
		for _, name := range []string{GenesisFile, DirectoryFile} {
			a, noFirst := os.Stat(filepath.Join(first, name))
			b, noSecond := os.Stat(filepath.Join(second, name))
			if err := errors.Join(noFirst, noSecond); err != nil || os.SameFile(a, b) != shared {
				t.Errorf("%d directories must share %s: %t (%v)", count, name, shared, err)
			}
		}
	}
}
