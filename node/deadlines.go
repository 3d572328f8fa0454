package node

import (
	"log/slog"
	"time"
)

// stuckDeadlineLogger returns a function that logs a keyspace whose deadline the machine does not clear,
// at most once a minute. The loop lock guards it.
func stuckDeadlineLogger(log *slog.Logger) func(keyspace []byte) {
	var logged time.Time
	return func(keyspace []byte) {
		if time.Since(logged) < time.Minute {
			return
		}
		logged = time.Now()
		log.Warn("the machine's Expire leaves a keyspace due without doing any work; backing off", "keyspace", string(keyspace),
			"next", "make Expire clear or postpone the deadline that Due reports")
	}
}
