package gateway

import "net/http"

// Monitor returns a handler for only /metrics, /livez, /readyz and /health. It gives
// no access to keys or values, so it may be served to other hosts.
func (g *Gateway) Monitor() http.Handler {
	mux := http.NewServeMux()
	for _, path := range []string{"/metrics", "/livez", "/readyz", "/health"} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			r = r.Clone(r.Context())
			r.Host = "localhost" // the client port refuses other names, to protect the data from DNS rebinding
			g.http.Handler.ServeHTTP(w, r)
		})
	}
	return mux
}
