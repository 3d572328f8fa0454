package browsertest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const password = "correct horse"

// serveRemote enables authentication with the users root, watcher, app and guest, and starts a
// console with a login and a read-only key of its own. It returns the URL under consoleHost.
func (d *demo) serveRemote(certificate testcluster.Certificate) string {
	d.tagma("put", "public/"+markup("key"), "for everyone")
	d.tagma("put", "one", "a single key")
	d.tagma("put", "private", "for root only")
	for _, line := range []string{"user add root", "user grant-role root root", "role add console", "user add watcher", "user grant-role watcher console",
		"role add reader", "role grant-permission reader read public/ --prefix", "role grant-permission reader read one",
		"user add app", "user grant-role app reader", "user add guest", "user grant-role guest reader",
		"auth enable", "user login root"} {
		d.cli.Stdin(password + "\n").Output(strings.Fields(line)...)
	}
	key := filepath.Join(d.TempDir(), "viewer")
	d.tagma("client", "add", "--out", key, "--read-only")
	url, _ := d.serve("console", "--dir", key, "--login", "--cert", certificate.File, "--cert-key", certificate.KeyFile)
	return strings.Replace(url, "127.0.0.1", consoleHost, 1)
}

func (p *page) logIn(user, password string) {
	p.Helper()
	p.see("form.login", "Log in")
	p.eval(fmt.Sprintf("(document.forms[0].user.value = %q, document.forms[0].password.value = %q)", user, password))
	p.click("form.login button")
}

// fetches expects a status for requests that the page's own scripts could send.
func (p *page) fetches(status int, paths ...string) {
	p.Helper()
	for _, path := range paths {
		p.await("(r => (r.open('GET', %q, false), r.send(), r.status))(new XMLHttpRequest) === %d", "api/"+path, status)
	}
}

func (p *page) showsOnlyTheLogin() {
	p.Helper()
	p.await("document.body.innerText.replace(/\\s+/g, ' ').trim() === 'Tagma Log in User Password Log in'")
	p.fetches(http.StatusUnauthorized, "session", "activity", "health", "doctor", "unavailable", "events", "evidence", "keyspaces", "tables", "shards", "clients", "keys", "history")
}

func TestRemoteConsole(t *testing.T) {
	d, certificate := newDemo(t), testcluster.NewCertificate(t, consoleHost)
	d.serve("demo")
	url := d.serveRemote(certificate)
	p := newPage(t, certificate)
	p.open(strings.Replace(url, consoleHost, otherHost, 1))
	p.see("body", "refused: unknown host name")
	p.open(url + "/#nodes")
	p.showsOnlyTheLogin()
	p.logIn("root", "wrong")
	p.see("form.login", "The user name or the password is wrong")

	p.logIn("app", password)
	p.see("#key-list", "only the keys that user app may read")
	p.seeAsText("#key-list", markup("key"))
	p.await("document.querySelectorAll('#key-list a.key').length === 2")
	p.click("#key-list a.key")
	p.see("#key-history", "a single key")
	p.await("document.querySelector('nav').innerText === 'Keys' && document.cookie === ''")
	p.fetches(http.StatusForbidden, "activity", "health", "doctor", "unavailable", "events", "evidence", "keyspaces", "tables", "shards", "clients", "history?key=cHJpdmF0ZQ", "keys?keyspace=other")
	p.eval("location.hash = 'keys?prefix=public/'")
	p.await("document.querySelectorAll('#key-list a.key').length === 1")
	p.click("#key-list a.key")
	p.see("#key-history", "for everyone")
	d.tagma("user", "delete", "app", "--user", "root")
	p.showsOnlyTheLogin()

	p.logIn("watcher", password)
	p.see("#banner", "4 nodes in 1 group")
	p.view("events")
	p.see("#history", `Give client "viewer"`)
	p.fetches(http.StatusForbidden, "keys", "keys?prefix=public/")
	p.view("keys")
	p.see("#key-list", "You may not read any keys")
	otherSitesGetNoSession(p, url)
	failToLogOut(p)
	p.click("#logout")
	p.showsOnlyTheLogin()

	p.logIn("root", password)
	p.see("#identity", "user root")
	p.eval("location.hash = 'keys?key=cHJpdmF0ZQ'")
	p.see("#key-history", "for root only")
	app := newPage(t, certificate) // of a user who sees neither the banner nor the cluster
	app.open(url)
	app.logIn("guest", password)
	app.see("#key-list", "confirmed by a quorum")
	for _, node := range []string{"node-1", "node-2"} {
		check(t, testcluster.KillNode(filepath.Join(d.dir, node)))
	}
	app.seeOldFigures(time.Now())
	p.see("#banner", "No quorum")
}

// failToLogOut has the browser lose one request to log out.
func failToLogOut(p *page) {
	p.eval(`(real => window.fetch = (url, o) => url.startsWith('api/logout') ?
		(window.fetch = real, Promise.reject(new TypeError)) : real(url, o))(window.fetch)`)
	p.click("#logout")
	p.see("#toast", "You may still be logged in")
	p.fetches(http.StatusOK, "session")
	p.click("#toast button")
	p.await("!document.querySelector('#toast').innerText")
}

// otherSitesGetNoSession ends on the console, which a link may open.
func otherSitesGetNoSession(p *page, url string) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<html><form method=post action="`+url+`/api/logout"><button>post</button></form><a id=api href="`+url+`/api/events">get</a><a id=page href="`+url+`/">open</a>`)
	}))
	p.Cleanup(site.Close)
	for _, element := range []string{"button", "#api"} {
		p.open(site.URL)
		p.click(element)
		p.see("body", "refused: the request came from another origin")
	}
	p.open(site.URL)
	p.click("#page")
	p.see("#identity", "user watcher")
}
