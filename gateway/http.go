package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/api/v3/version"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
)

// newHTTP serves the same calls as JSON under /v3/, through a connection of this
// process to itself, what etcd answers to supervisors, and Tagma's own API.
func (g *Gateway) newHTTP() (*http.Server, error) {
	conn, err := g.dialSelf()
	if err != nil {
		return nil, err
	}
	g.self = conn
	calls := runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, etcdJSON), runtime.WithErrorHandler(tellJSONError),
		runtime.WithDisablePathLengthFallback(), runtime.WithForwardResponseOption(unbufferStreams))
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterLeaseHandler, gw.RegisterWatchHandler, gw.RegisterClusterHandler, gw.RegisterMaintenanceHandler, gw.RegisterAuthHandler,
		lock.RegisterLockHandler, election.RegisterElectionHandler,
	} {
		if err := register(context.Background(), calls, conn); err != nil {
			return nil, err
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/v3/", g.admission.admitHTTP(withWebSocket(calls), func(w http.ResponseWriter, r *http.Request, err error) {
		tellJSONError(r.Context(), calls, etcdJSON, w, r, err)
	}))
	mux.Handle("/v3beta/", fromBeta(mux))
	mux.Handle("/v1/", g.admission.admitHTTP(g.newV1(), func(w http.ResponseWriter, _ *http.Request, err error) { (&v1{w: w}).fail(err) }))
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		tell(w, http.StatusOK, map[string]string{"etcdserver": version.Version, "etcdcluster": format, "storage": format})
	})
	mux.Handle("GET /metrics", g.process.scrapes.serve(g.process.metrics(g.series)))
	handleHealth(mux, g.o.TLS, g.health)
	handler := ownHost(g.o.HostWhitelist, literal(http.MaxBytesHandler(mux, 2*maxRequest)))
	handler = http.NewCrossOriginProtection().Handler(handler)
	return &http.Server{Handler: handler, ConnContext: withConnection, ConnState: meterHeaders, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: 2 * time.Minute,
		MaxHeaderBytes: maxHeader, MaxHeaderValueCount: maxHeader}, nil
}

// fromBeta serves /v3beta/, which clients written for etcd 3.3 use, as /v3/.
func fromBeta(next http.Handler) http.Handler {
	return http.StripPrefix("/v3beta", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path, r.URL.RawPath = "/v3"+r.URL.Path, ""
		next.ServeHTTP(w, r)
	}))
}

// alarmed is an error while there is an alarm, with etcd's text.
func (g *Gateway) alarmed(ctx context.Context) error {
	alarms, err := g.alarms(ctx)
	if err == nil && len(alarms) > 0 {
		err = errors.New("ALARM " + alarms[0].Alarm.String())
	}
	return err
}

// literal refuses keys that the way to their handler would change: a client would be sent
// on to another key.
func literal(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		given := r.URL.EscapedPath()
		clean := path.Clean(given)
		if strings.HasSuffix(given, "/") {
			clean += "/"
		}
		if strings.HasPrefix(given, "/v1/") && clean != given {
			tell(w, http.StatusBadRequest, map[string]string{"error": "write // in a key as /%2F, and a part . or .. as %2E or %2E%2E", "outcome": "not done", "next": ""})
			return
		}
		next.ServeHTTP(w, r)
	})
}

func tell(w http.ResponseWriter, code int, x any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	json.NewEncoder(w).Encode(x)
}
