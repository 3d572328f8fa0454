//go:build !linux

package mix

import (
	"os"
)

func lock(*os.File) error { return nil } // campaigns run only on Linux
