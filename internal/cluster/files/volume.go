package files

import (
	"io/fs"
	"os"
	"slices"
	"strings"
)

const (
	// LostAndFound is the directory that a new ext4 file system has at its root.
	LostAndFound = "lost+found"
	// ScratchPrefix begins the names of temporary directories.
	ScratchPrefix = ".tagma-work-"
)

// IsEmptyVolume reports whether dir is the root of an unused file system: it is a mount
// point or holds lost+found, and has nothing else but temporary directories.
func IsEmptyVolume(dir string) bool {
	entries, err := os.ReadDir(dir)
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), ScratchPrefix) })
	if err == nil && len(entries) == 0 {
		return isMountPoint(dir)
	}
	return err == nil && len(entries) == 1 && entries[0].IsDir() && entries[0].Name() == LostAndFound
}
