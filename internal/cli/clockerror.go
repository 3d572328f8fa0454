package cli

import (
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
)

// clockErrorFrom returns a node.Options.ClockError that follows the duration in a file, which it reads
// at most every 20 ms. While the file is missing or holds no duration, the last one stays in force.
func clockErrorFrom(path string) func() time.Duration {
	var last time.Duration
	var readAt time.Time
	return func() time.Duration {
		if time.Since(readAt) < 20*time.Millisecond {
			return last
		}
		readAt = time.Now()
		text, _ := files.ReadBounded(path, 64)
		if d, err := time.ParseDuration(strings.TrimSpace(string(text))); err == nil {
			last = d
		}
		return last
	}
}
