package monitorhttp

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"
)

const maxConnections = 256

// Serve serves handler in the background. stop closes the listener and all
// connections; the address is free when it returns.
func Serve(l net.Listener, handler http.Handler, log *slog.Logger) (stop func()) {
	server := &http.Server{Handler: handler, MaxHeaderBytes: 16 << 10, ReadTimeout: 5 * time.Second, WriteTimeout: time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := server.Serve(netutil.LimitListener(l, maxConnections)); !errors.Is(err, http.ErrServerClosed) {
			log.Error("monitoring stopped", "address", l.Addr().String(), "error", err)
		}
	}()
	log.Info("monitoring", "address", l.Addr().String())
	return func() {
		_ = server.Close() // fails only if the listener is closed already
		<-done
	}
}
