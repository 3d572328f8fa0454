package monitorhttp

import (
	"log/slog"
	"strings"
	"time"
)

const handshakeLogInterval = time.Minute

// errorLog passes on the lines of an http.Server. Anyone who reaches the port can fail a TLS
// handshake, so it logs one of those per handshakeLogInterval. A log.Logger serialises its calls.
type errorLog struct {
	log     *slog.Logger
	next    time.Time // when a handshake may be logged again
	omitted int       // handshakes since the last that was logged
}

func (e *errorLog) Write(line []byte) (int, error) {
	switch text, now := strings.TrimSpace(string(line)), time.Now(); {
	case !strings.HasPrefix(text, "http: TLS handshake error"):
		e.log.Warn(text)
	case now.Before(e.next):
		e.omitted++
	default:
		e.log.Warn(text, "omitted_since_last", e.omitted)
		e.next, e.omitted = now.Add(handshakeLogInterval), 0
	}
	return len(line), nil
}
