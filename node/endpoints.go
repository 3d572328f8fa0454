package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
)

// endpoints are the listeners of Options.Metrics and Options.Monitor. Run keeps them open while it
// restarts its node for a repair or a new key. Without an answer to /livez, a supervisor would kill it meanwhile.
type endpoints struct {
	source atomic.Pointer[endpointSource]
	stops  []func() // one for each listener
}

// endpointSource is what the endpoints answer from.
type endpointSource struct {
	state   func(context.Context) (state, bool)
	metrics http.Handler
}

// show has the endpoints answer from a monitor, and opens them if they are not open yet.
func (e *endpoints) show(m *monitor, o Options) error {
	e.source.Store(&endpointSource{m.state, promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 8})})
	if len(e.stops) > 0 {
		return nil
	}
	err := e.listen(o)
	if err != nil {
		e.close()
	}
	return err
}

// showRestart reports a node as alive and not ready. Scrapes fail, so that alerts count it as down.
func (e *endpoints) showRestart(node int) {
	const why = "the node is restarting"
	e.source.Store(&endpointSource{fixedState(node, 0, why), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, why, http.StatusServiceUnavailable)
	})})
}

// fixedState is the state of a node whose loop does not run, for a reason.
func fixedState(node int, group uint64, why string) func(context.Context) (state, bool) {
	return func(context.Context) (state, bool) {
		return state{Node: node, Group: group, State: why, Accused: []int{}}, true
	}
}

// listen starts the listeners that the options ask for.
func (e *endpoints) listen(o Options) error {
	if o.Metrics != "" {
		listener, err := net.Listen("tcp", o.Metrics)
		if err != nil {
			return advice.Refuse(advice.ForListen(err, "--metrics"), "cannot listen for metrics: %w", err)
		}
		e.stops = append(e.stops, monitorhttp.ServeTLS(listener, o.MetricsTLS, e.publicRoutes(), o.Log))
	}
	if o.Monitor != "" {
		return e.serve(o.Monitor, o.Log)
	}
	return nil
}

// publicRoutes are those that other hosts may see. A node is live if its loop responds within a second,
// and also while it salvages a damaged store or restarts inside its process.
func (e *endpoints) publicRoutes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("/metrics", func(w http.ResponseWriter, r *http.Request) { e.source.Load().metrics.ServeHTTP(w, r) })
	mux.HandleFunc("/livez", func(w http.ResponseWriter, r *http.Request) { e.health(w, r, func(state) string { return "" }) })
	mux.HandleFunc("/readyz", func(w http.ResponseWriter, r *http.Request) { e.health(w, r, state.whyUnready) })
	return mux
}

// serve listens on a loopback address.
func (e *endpoints) serve(address string, log *slog.Logger) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return advice.Refuse(advice.ForListen(err, "--monitor"), "cannot listen for monitoring: %w", err)
	}
	if tcp, ok := listener.Addr().(*net.TCPAddr); !ok || !tcp.IP.IsLoopback() {
		return errors.Join(fmt.Errorf("monitoring listens on loopback only, not on %s: it has no authentication; use --metrics for remote scraping", address), listener.Close())
	}
	mux := e.publicRoutes()
	mux.HandleFunc("/debug/state", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		s, ok := e.source.Load().state(ctx)
		if !ok {
			http.Error(w, "the node is not responding", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(s) // the caller has gone
	})
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	e.stops = append(e.stops, monitorhttp.Serve(listener, mux, log))
	return nil
}

func (e *endpoints) health(w http.ResponseWriter, r *http.Request, problem func(state) string) {
	ctx, cancel := context.WithTimeout(r.Context(), time.Second)
	defer cancel()
	s, ok := e.source.Load().state(ctx)
	switch {
	case !ok:
		http.Error(w, "the node is not responding", http.StatusServiceUnavailable)
	case problem(s) != "":
		http.Error(w, "not ready: "+problem(s), http.StatusServiceUnavailable)
	default:
		_, _ = fmt.Fprintln(w, "ok")
	}
}

func (e *endpoints) close() {
	for _, stop := range e.stops {
		stop()
	}
	e.stops = nil
}
