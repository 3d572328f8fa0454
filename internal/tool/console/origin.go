package console

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
)

const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"

// origin knows the console's own names: those of loopback, and those in its certificate.
type origin struct {
	leaf atomic.Pointer[x509.Certificate] // the last that was served; nil without TLS
}

// watch returns a configuration that tells o of each certificate that it serves; nil for nil.
func (o *origin) watch(conf *tls.Config) *tls.Config {
	if conf == nil {
		return nil
	}
	watched := conf.Clone()
	watched.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		pair, err := conf.GetCertificate(hello)
		if err == nil {
			o.leaf.Store(pair.Leaf)
		}
		return pair, err
	}
	if conf.GetConfigForClient != nil {
		watched.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			current, err := conf.GetConfigForClient(hello)
			return o.watch(current), err
		}
	}
	return watched
}

// certifiedName returns host if the certificate is valid for it, and otherwise one of its names.
func certifiedName(leaf *x509.Certificate, host string) string {
	switch {
	case leaf.VerifyHostname(host) == nil:
	case len(leaf.DNSNames) > 0 && !strings.HasPrefix(leaf.DNSNames[0], "*"):
		return leaf.DNSNames[0]
	case len(leaf.IPAddresses) > 0:
		return leaf.IPAddresses[0].String()
	}
	return host
}

// guard refuses what another site could make a browser send.
func (o *origin) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", securityPolicy)
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		w.Header().Set("Referrer-Policy", "same-origin")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		switch {
		case !o.knows(r.Host):
			http.Error(w, "refused: unknown host name; open the console at localhost, 127.0.0.1 or a name in its certificate", http.StatusForbidden)
		case !fromOwnPage(r):
			http.Error(w, "refused: the request came from another origin; enter the console's URL in the address bar", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// knows stops DNS rebinding. It accepts any port, so that a tunnel works.
func (o *origin) knows(address string) bool {
	host, leaf := (&url.URL{Host: address}).Hostname(), o.leaf.Load()
	return isLoopback(host) || leaf != nil && leaf.VerifyHostname(host) == nil
}

// fromOwnPage stops cross-site request forgery. With TLS, other sites may link to the start
// page, which is static, and a POST must name its origin, as browsers do.
func fromOwnPage(r *http.Request) bool {
	own, named, site := "http://"+r.Host, r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	if r.TLS != nil {
		own = "https://" + r.Host
		if r.Method == http.MethodGet && r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Dest") == "document" {
			return true
		}
		if r.Method == http.MethodPost && named == "" {
			return false
		}
	}
	return (named == "" || named == own) && (site == "" || site == "same-origin" || site == "none")
}
