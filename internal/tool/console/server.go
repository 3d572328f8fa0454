package console

import (
	"cmp"
	"context"
	"crypto/tls"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

//go:embed assets
var assets embed.FS

// Options of a console.
type Options struct {
	Client client.Options // needs a Timeout; the key browser starts in its Keyspace
	User   string         // for whom keys are read without Login; may be empty
	NoData bool           // the key is an operator's or a node's, which cannot read keyspaces
	TLS    *tls.Config    // with GetCertificate; nil for plain HTTP
	Login  bool           // browsers must log in as users of Client.Keyspace; it needs TLS and a client key
	Log    *slog.Logger   // of logins and failed TLS handshakes; may be nil
	// Demo carries out a demo's buttons. If it is nil, the console is read-only.
	Demo func(ctx context.Context, action Action, node int) error
}

func (o Options) keyspace() string { return cmp.Or(o.Client.Keyspace, client.DefaultKeyspace) }

func (o Options) log() *slog.Logger { return cmp.Or(o.Log, slog.New(slog.DiscardHandler)) }

// ErrAddress is returned for an address on which a console must not listen.
var ErrAddress = errors.New("the console needs a HOST:PORT, which must be on loopback unless it has both TLS and a login")

// Listen binds an address.
func (o Options) Listen(address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isLoopback(host) && (o.TLS == nil || !o.Login) {
		return nil, ErrAddress
	}
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1" // whatever the resolver makes of it
	}
	return net.Listen("tcp", net.JoinHostPort(host, port))
}

func isLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// URL is the origin of the console that serves l. It has no token.
func (o Options) URL(l net.Listener) string {
	if o.TLS == nil {
		return "http://" + l.Addr().String()
	}
	host, port, _ := net.SplitHostPort(l.Addr().String()) // it is a TCP address
	if pair, err := o.TLS.GetCertificate(nil); err == nil {
		host = certifiedName(pair.Leaf, host)
	}
	return "https://" + net.JoinHostPort(host, port)
}

// Serve runs a console in the background until stop is called. It returns the URL for its user.
// Without Options.Login, that has a token which admits whoever knows it, and so belongs in no log or shared file.
func Serve(l net.Listener, o Options) (link string, stop func()) {
	d := &dialer{options: o, idleTime: idleTime}
	origin := new(origin)
	link, handler := o.URL(l), routes(d, newGate(d))
	if !o.Login {
		tokens := newTokenGate()
		link, handler = tokens.link(link), tokens.guard(handler)
	}
	stopHTTP := monitorhttp.Start(l, origin.watch(o.TLS), origin.guard(handler), o.log())
	return link, func() {
		stopHTTP()
		d.close()
	}
}

func routes(d *dialer, g *gate) http.Handler {
	mux := http.NewServeMux()
	files, _ := fs.Sub(assets, "assets") // the name is valid
	mux.Handle("GET /", http.FileServerFS(files))
	mux.Handle("GET /api/session", g.admit(anyUser, http.HandlerFunc(g.describe)))
	mux.Handle("GET /api/activity", g.admit(clusterViews, endpoint(d, (*connection).activity)))
	mux.Handle("GET /api/health", g.admit(clusterViews, endpoint(d, (*connection).health)))
	mux.Handle("GET /api/doctor", g.admit(clusterViews, endpoint(d, (*connection).diagnosis)))
	mux.Handle("GET /api/unavailable", g.admit(clusterViews, endpoint(d, (*connection).unavailable)))
	mux.Handle("GET /api/events", g.admit(clusterViews, endpoint(d, (*connection).events)))
	mux.Handle("GET /api/evidence", g.admit(clusterViews, endpoint(d, (*connection).evidence)))
	mux.Handle("GET /api/keyspaces", g.admit(clusterViews, endpoint(d, (*connection).keyspaces)))
	mux.Handle("GET /api/tables", g.admit(clusterViews, endpoint(d, (*connection).tables)))
	mux.Handle("GET /api/shards", g.admit(clusterViews, endpoint(d, (*connection).shards)))
	mux.Handle("GET /api/clients", g.admit(clusterViews, endpoint(d, (*connection).clients)))
	mux.Handle("GET /api/keys", g.admit(storedData, endpoint(d, (*connection).keys)))
	mux.Handle("GET /api/history", g.admit(storedData, endpoint(d, (*connection).history)))
	if d.options.Login {
		mux.HandleFunc("POST /api/login", g.logIn)
		mux.HandleFunc("POST /api/logout", g.logOut)
		return mux
	}
	// A proof reveals neighbouring keys, whatever the permissions of a user are.
	mux.Handle("GET /api/receipt", endpoint(d, (*connection).receipt))
	if d.options.Demo != nil {
		mux.Handle("POST /api/demo/traffic", endpoint(d, (*connection).traffic))
		mux.Handle("POST /api/demo/{action}", endpoint(d, (*connection).act))
	}
	return mux
}

// badRequest is an error in a request's parameters.
type badRequest string

func (e badRequest) Error() string { return string(e) }

// forbidden is a request that the key or the user may not make.
type forbidden string

func (e forbidden) Error() string { return string(e) }

// endpoint answers with JSON, or with an error as plain text.
func endpoint[T any](d *dialer, answer func(*connection, *http.Request) (T, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var value T
		if err := d.with(func(c *connection) (err error) {
			value, err = answer(c, r)
			return err
		}); err != nil {
			fail(w, err)
			return
		}
		reply(w, value)
	})
}

func reply[T any](w http.ResponseWriter, value T) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // fails if the browser has left
}

func fail(w http.ResponseWriter, err error) {
	http.Error(w, strings.TrimPrefix(health.OneLine(err.Error()), "kv: "), statusOf(err))
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, errNoSession), errors.Is(err, errWrongLogin):
		return http.StatusUnauthorized
	case errors.Is(err, errTooManyLogins):
		return http.StatusTooManyRequests
	case errors.As(err, new(badRequest)), errors.Is(err, kv.CodeEmptyKey), errors.Is(err, kv.CodeKeyTooLarge), errors.Is(err, kv.CodeFutureRevision),
		errors.As(err, new(*client.TimeError)), errors.Is(err, errors.ErrUnsupported), errors.Is(err, client.ErrNoTable), errors.Is(err, client.ErrTableArgument):
		return http.StatusBadRequest
	case errors.As(err, new(forbidden)), errors.Is(err, admin.ErrConfined), errors.Is(err, client.ErrDenied),
		errors.Is(err, kv.CodeDenied), errors.Is(err, kv.CodeNoUser), errors.Is(err, kv.CodeNotLoggedIn):
		return http.StatusForbidden
	}
	return http.StatusServiceUnavailable
}
