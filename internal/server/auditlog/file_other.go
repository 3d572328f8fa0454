//go:build !unix

package auditlog

import (
	"io/fs"
	"os"
)

func tryLock(*os.File) bool { return true }

func isDeleted(fs.FileInfo) bool { return false }
