//go:build !linux

package live

import (
	"time"
)

func threadTime() time.Duration { return 0 }
