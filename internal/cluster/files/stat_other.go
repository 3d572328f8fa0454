//go:build !unix

package files

import "io/fs"

// IsOwn reports true, because files have no user ID here.
func IsOwn(fs.FileInfo) bool { return true }

func isMountPoint(string) bool { return false }
