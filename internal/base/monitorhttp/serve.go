package monitorhttp

import (
	"crypto/tls"
	"errors"
	stdlog "log"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

const maxConnections = 256

// Serve serves handler in the background. stop closes the listener and all
// connections; the address is free when it returns.
func Serve(l net.Listener, handler http.Handler, log *slog.Logger) (stop func()) {
	return ServeTLS(l, nil, handler, log)
}

// ServeTLS is Serve over TLS, unless conf is nil.
func ServeTLS(l net.Listener, conf *tls.Config, handler http.Handler, log *slog.Logger) (stop func()) {
	log.Info("monitoring", "address", l.Addr().String())
	return Start(l, conf, handler, log)
}

// Start is ServeTLS for a caller that announces the address itself. It logs only failures.
func Start(l net.Listener, conf *tls.Config, handler http.Handler, log *slog.Logger) (stop func()) {
	connections := fdlimit.Process.Portion(maxConnections)
	release := fdlimit.Process.Hold(1 + connections)
	l = netutil.LimitListener(l, connections)
	if conf != nil {
		l = tls.NewListener(l, conf)
	}
	server := &http.Server{Handler: handler, MaxHeaderBytes: 16 << 10, ReadTimeout: 5 * time.Second, WriteTimeout: time.Minute,
		ErrorLog: stdlog.New(&errorLog{HandshakeLog{Log: log}}, "", 0)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			log.Error("monitoring stopped", "address", l.Addr().String(), "error", err)
		}
	}()
	return func() {
		_ = server.Close() // fails only if the listener is closed already
		<-done
		release()
	}
}
