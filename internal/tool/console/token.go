package console

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// tokenGate admits only those who have the printed URL to a console without a login.
//
// Every process of the host can connect to a loopback port. A plain cookie would not keep them out either:
// a browser sends a host's cookies to all its ports, so any local server that it visits would get it.
// The cookie is therefore limited to a random path, which other servers do not know:
//
//  1. The browser requests /?token=TOKEN.
//  2. The console sets the cookie for the path /PATH/, and redirects there. The token leaves the address bar.
//  3. The page requests only relative URLs, such as /PATH/api/keys, and so sends the cookie.
//
// PATH grants nothing without the cookie, and the referrer policy keeps it from other origins. A program
// other than a browser visits only what it is told to, so its cookie is for all paths.
type tokenGate struct{ token, cookie, path string }

func newTokenGate() tokenGate {
	return tokenGate{token: rand.Text(), cookie: rand.Text(), path: "/" + strings.ToLower(rand.Text())}
}

// link returns the URL that admits its holder to the console at an origin.
func (g tokenGate) link(origin string) string { return origin + "/?token=" + g.token }

func (g tokenGate) guard(next http.Handler) http.Handler {
	belowPath := http.StripPrefix(g.path, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isIssued := func(c *http.Cookie) bool { return sameSecret(c.Value, g.cookie) }
		switch {
		case r.Method == http.MethodGet && r.URL.Path == "/" && sameSecret(r.URL.Query().Get("token"), g.token):
			g.exchange(w, r)
		case !slices.ContainsFunc(r.CookiesNamed(tokenCookieName(r)), isIssued):
			http.Error(w, "refused: open the whole URL that `tagma console` or `tagma demo` has printed; its token changes with each start",
				http.StatusUnauthorized)
		case strings.HasPrefix(r.URL.Path, g.path+"/"):
			belowPath.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func (g tokenGate) exchange(w http.ResponseWriter, r *http.Request) {
	page := "/"
	if isBrowser := strings.Contains(r.Header.Get("Accept"), "text/html"); isBrowser {
		page = g.path + "/"
	}
	http.SetCookie(w, &http.Cookie{Name: tokenCookieName(r), Value: g.cookie, Path: page,
		Secure: r.TLS != nil, HttpOnly: true, SameSite: http.SameSiteStrictMode})
	http.Redirect(w, r, page, http.StatusSeeOther)
}

// tokenCookieName has the port, so that one cookie jar can serve several consoles of a host.
func tokenCookieName(r *http.Request) string { return "tagma-" + (&url.URL{Host: r.Host}).Port() }

func sameSecret(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
