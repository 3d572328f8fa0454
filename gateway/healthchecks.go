package gateway

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// healthCheck is one of etcd's named checks.
type healthCheck struct {
	name string
	run  func(context.Context) error // nil: it holds for every gateway that answers
}

// handleHealth adds /health, /livez, /readyz and the checks below the latter two.
func handleHealth(mux *http.ServeMux, own *tls.Config, health func(ctx context.Context, serializable, alarms bool) error) {
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		err := health(r.Context(), query.Get("serializable") == "true", !slices.Contains(query["exclude"], pb.AlarmType_NOSPACE.String()))
		if err != nil {
			tell(w, http.StatusServiceUnavailable, map[string]string{"health": "false", "reason": withoutGrants(err).Error()})
			return
		}
		tell(w, http.StatusOK, map[string]string{"health": "true", "reason": ""})
	})
	// A gateway stores no data and is never a learner, and a restart would not repair its reads.
	handleChecks(mux, "/livez", healthCheck{name: "serializable_read"})
	ready := []healthCheck{{name: "data_corruption"}, {name: "non_learner"},
		{"serializable_read", func(ctx context.Context) error { return health(ctx, true, false) }},
		{"linearizable_read", func(ctx context.Context) error { return health(ctx, false, false) }}}
	if own != nil {
		ready = append(ready, healthCheck{"certificate", func(context.Context) error { return checkExpiry(own) }})
	}
	handleChecks(mux, "/readyz", ready...)
}

// checkExpiry fails if the certificate that a client without a server name would get has expired.
func checkExpiry(own *tls.Config) error {
	hello := &tls.ClientHelloInfo{}
	if current, err := configFor(own, hello); err == nil {
		own = current
	}
	var cert *tls.Certificate
	if len(own.Certificates) > 0 {
		cert = &own.Certificates[0]
	} else if own.GetCertificate != nil {
		cert, _ = own.GetCertificate(hello) // a program's own function may need a server name
	}
	if cert != nil && cert.Leaf != nil && time.Now().After(cert.Leaf.NotAfter) {
		return fmt.Errorf("the TLS certificate expired at %s; renew it", cert.Leaf.NotAfter.Format(time.RFC3339))
	}
	return nil
}

func handleChecks(mux *http.ServeMux, path string, checks ...healthCheck) {
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		excluded := r.URL.Query()["exclude"]
		runChecks(w, r, slices.DeleteFunc(slices.Clone(checks), func(c healthCheck) bool { return slices.Contains(excluded, c.name) })...)
	})
	for _, c := range checks {
		mux.HandleFunc("GET "+path+"/"+c.name, func(w http.ResponseWriter, r *http.Request) { runChecks(w, r, c) })
	}
}

// runChecks lists the results if a check fails or the request says verbose.
func runChecks(w http.ResponseWriter, r *http.Request, checks ...healthCheck) {
	var results strings.Builder
	failed := false
	for _, c := range checks {
		var err error
		if c.run != nil {
			err = c.run(r.Context())
		}
		if err != nil {
			failed = true
			fmt.Fprintf(&results, "[-]%s failed: %v\n", c.name, withoutGrants(err))
		} else {
			fmt.Fprintf(&results, "[+]%s ok\n", c.name)
		}
	}
	if failed {
		http.Error(w, results.String(), http.StatusServiceUnavailable)
		return
	}
	if !r.URL.Query().Has("verbose") {
		results.Reset()
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, results.String()+"ok\n") // the caller may have left
}
