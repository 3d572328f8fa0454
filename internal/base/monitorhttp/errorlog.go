package monitorhttp

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	handshakeLogInterval = time.Minute
	maxHandshakeCauses   = 10  // logged in one interval
	maxCause             = 400 // characters; a cause may quote what the client sent
)

// HandshakeLog logs failed TLS handshakes. Anyone who reaches the port can cause those, so it
// logs at most ten per minute, and each cause only once, so that a client that keeps retrying
// does not hide the faults of others. It is safe for concurrent use.
type HandshakeLog struct {
	Log *slog.Logger

	mu      sync.Mutex
	next    time.Time // when the next interval begins
	causes  []string  // logged in this interval, oldest first; at most maxHandshakeCauses
	omitted int       // handshakes since the last that was logged
}

// Failed records a failed handshake with the client at address.
func (h *HandshakeLog) Failed(address, cause string) {
	cause = fmt.Sprintf("%.*s", maxCause, cause)
	if omitted, ok := h.admit(cause); ok {
		h.Log.Warn("TLS handshake error", "address", address, "error", cause, "omitted_since_last", omitted)
	}
}

func (h *HandshakeLog) admit(cause string) (omitted int, ok bool) {
	cause = strings.Join(strings.FieldsFunc(cause, unicode.IsDigit), "") // ports and times differ in each attempt
	h.mu.Lock()
	defer h.mu.Unlock()
	if now := time.Now(); !now.Before(h.next) {
		h.next, h.causes = now.Add(handshakeLogInterval), nil
	}
	if len(h.causes) == maxHandshakeCauses || slices.Contains(h.causes, cause) {
		h.omitted++
		return 0, false
	}
	h.causes = append(h.causes, cause)
	omitted, h.omitted = h.omitted, 0
	return omitted, true
}

// errorLog passes on the lines of an http.Server.
type errorLog struct{ HandshakeLog }

func (e *errorLog) Write(line []byte) (int, error) {
	if text, handshake := strings.CutPrefix(strings.TrimSpace(string(line)), "http: TLS handshake error from "); handshake {
		address, cause, _ := strings.Cut(text, ": ")
		e.Failed(address, cause)
	} else {
		e.Log.Warn(text)
	}
	return len(line), nil
}
