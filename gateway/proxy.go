package gateway

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
)

// ownHost refuses requests for a host that is neither loopback nor listed, which a browser sends
// after DNS rebinding. With TLS the certificate prevents that, and browsers cannot reach a Unix socket.
func ownHost(whitelist []string, next http.Handler) http.Handler {
	admitted := []string{"localhost"}
	for _, host := range whitelist {
		admitted = append(admitted, hostName(strings.TrimSpace(host)))
	}
	if slices.Contains(admitted, "*") {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := hostName(r.Host); connectionOf(r.Context()).plainTCP() && !net.ParseIP(name).IsLoopback() && !slices.Contains(admitted, name) {
			tell(w, http.StatusForbidden, map[string]string{"error": fmt.Sprintf(
				"tagma: host %.255q is refused: without TLS this gateway serves only loopback and listed hosts; use 127.0.0.1 or localhost, or add the name to --host-whitelist", name)})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// hostName returns a host in lower case, without port or brackets.
func hostName(host string) string {
	if net.ParseIP(host) == nil { // the end of a bare IPv6 address looks like a port
		host = (&url.URL{Host: host}).Hostname()
	}
	return strings.ToLower(host)
}

// disableProxyBuffering asks a reverse proxy to pass on each part of a response at once.
func disableProxyBuffering(w http.ResponseWriter) { w.Header().Set("X-Accel-Buffering", "no") }

// unbufferStreams sees the responses under /v3/. Only the start of a stream has no message.
func unbufferStreams(_ context.Context, w http.ResponseWriter, message proto.Message) error {
	if message == nil {
		disableProxyBuffering(w)
	}
	return nil
}
