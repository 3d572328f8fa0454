package testcluster

import (
	"net/http"
	"net/http/cookiejar"
	"testing"
)

// Console is a script's session with a web console that has no login.
type Console struct {
	origin string
	client *http.Client
}

// OpenConsole exchanges the URL that a console has printed for its cookie.
func OpenConsole(t testing.TB, printed string) Console {
	t.Helper()
	jar, err := cookiejar.New(nil)
	check(t, err)
	client := &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get(printed)
	check(t, err)
	check(t, response.Body.Close())
	if response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", printed, response.Status)
	}
	page := response.Request.URL
	return Console{page.Scheme + "://" + page.Host, client}
}

// Get requests a path, such as /api/health.
func (c Console) Get(path string) (*http.Response, error) { return c.client.Get(c.origin + path) }
