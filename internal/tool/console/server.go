package console

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

//go:embed assets
var assets embed.FS

const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// Options of a console.
type Options struct {
	Client client.Options // needs a Timeout; the key browser starts in its Keyspace
	User   string         // for whom keys are read; may be empty
	NoData bool           // the key is an operator's or a node's, which cannot read keyspaces
	// Demo carries out a demo's buttons. If it is nil, the console is read-only.
	Demo func(ctx context.Context, action Action, node int) error
}

// ErrAddress is returned for an address on which a console must not listen.
var ErrAddress = errors.New("the console has no login, so it needs a loopback HOST:PORT")

// Listen binds a loopback address.
func Listen(address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isLoopback(host) {
		return nil, ErrAddress
	}
	if net.ParseIP(host) == nil {
		host = "127.0.0.1" // whatever the resolver makes of "localhost"
	}
	return net.Listen("tcp", net.JoinHostPort(host, port))
}

func isLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// Serve runs a console in the background until stop is called.
func Serve(l net.Listener, o Options) (stop func()) {
	d := &dialer{options: o, idleTime: idleTime}
	stopHTTP := monitorhttp.Serve(l, routes(d), slog.New(slog.DiscardHandler))
	return func() {
		stopHTTP()
		d.close()
	}
}

func routes(d *dialer) http.Handler {
	mux := http.NewServeMux()
	files, _ := fs.Sub(assets, "assets") // the name is valid
	mux.Handle("GET /", http.FileServerFS(files))
	mux.Handle("GET /api/activity", endpoint(d, (*connection).activity))
	mux.Handle("GET /api/health", endpoint(d, (*connection).health))
	mux.Handle("GET /api/evidence", endpoint(d, (*connection).evidence))
	mux.Handle("GET /api/keyspaces", endpoint(d, (*connection).keyspaces))
	mux.Handle("GET /api/keys", endpoint(d, (*connection).keys))
	mux.Handle("GET /api/history", endpoint(d, (*connection).history))
	mux.Handle("GET /api/receipt", endpoint(d, (*connection).receipt))
	if d.options.Demo != nil {
		mux.Handle("POST /api/demo/traffic", endpoint(d, (*connection).traffic))
		mux.Handle("POST /api/demo/{action}", endpoint(d, (*connection).act))
	}
	return sameOrigin(mux)
}

// sameOrigin refuses what another site could make a browser send. The host check stops
// DNS rebinding. It accepts any port, so that an SSH tunnel works.
func sameOrigin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", securityPolicy)
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		switch origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site"); {
		case !isLoopback((&url.URL{Host: r.Host}).Hostname()):
			http.Error(w, "refused: unknown host name; open the console at localhost or 127.0.0.1", http.StatusForbidden)
		case origin != "" && origin != "http://"+r.Host, site != "" && site != "same-origin" && site != "none":
			http.Error(w, "refused: the request came from another origin; enter the console's URL in the address bar", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// badRequest is an error in a request's parameters.
type badRequest string

func (e badRequest) Error() string { return string(e) }

// endpoint answers with JSON, or with an error as plain text.
func endpoint[T any](d *dialer, answer func(*connection, *http.Request) (T, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var value T
		c, err := d.acquire()
		if err == nil {
			defer d.release()
			value, err = answer(c, r)
		}
		if err != nil {
			http.Error(w, health.OneLine(err.Error()), statusOf(err))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(value) // fails if the browser has left
	})
}

func statusOf(err error) int {
	switch {
	case errors.As(err, new(badRequest)), errors.Is(err, kv.CodeEmptyKey), errors.Is(err, kv.CodeKeyTooLarge), errors.Is(err, kv.CodeFutureRevision):
		return http.StatusBadRequest
	case errors.Is(err, errNoData), errors.Is(err, client.ErrDenied), errors.Is(err, kv.CodeDenied), errors.Is(err, kv.CodeNoUser), errors.Is(err, kv.CodeNotLoggedIn):
		return http.StatusForbidden
	}
	return http.StatusServiceUnavailable
}

// URL is where a browser finds the console that serves l.
func URL(l net.Listener) string { return "http://" + l.Addr().String() }
