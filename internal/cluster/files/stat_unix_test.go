//go:build unix

package files

import (
	"io/fs"
	"os"
	"syscall"
	"testing"
)

func TestMountPoints(t *testing.T) {
	if dir := t.TempDir(); !isMountPoint("/dev") || isMountPoint(dir) || IsEmptyVolume(dir) || IsEmptyVolume("/dev") {
		t.Error("/dev is a mount point in use, and a new directory is no mount point")
	}
}

func TestFileOfAnotherUserIsNotOwn(t *testing.T) {
	info, err := os.Stat(t.TempDir())
	if err != nil || !IsOwn(info) {
		t.Fatalf("a new directory is not this user's: %v", err)
	}
	if IsOwn(ownedBy{info, uint32(os.Geteuid()) + 1}) {
		t.Error("another user's directory counts as this user's")
	}
}

type ownedBy struct {
	fs.FileInfo
	user uint32
}

func (o ownedBy) Sys() any { return &syscall.Stat_t{Uid: o.user} }
