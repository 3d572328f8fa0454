//go:build unix

package cli

import (
	"errors"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// webClient follows redirects and keeps cookies. It is a browser if it accepts HTML.
type webClient struct {
	*cluster
	http   *http.Client
	accept string
}

func (c *cluster) webClient(accept string) webClient {
	jar, err := cookiejar.New(nil)
	c.must(err)
	return webClient{c, &http.Client{Jar: jar}, accept}
}

// expect requires a status, and that a refusal has no stored data.
func (w webClient) expect(status int, method, address string) (*http.Response, string) {
	w.t.Helper()
	request, err := http.NewRequestWithContext(w.t.Context(), method, address, nil)
	w.must(err)
	request.Header.Set("Accept", w.accept)
	response, err := w.http.Do(request)
	w.must(err)
	body, err := io.ReadAll(response.Body)
	w.must(errors.Join(err, response.Body.Close()))
	if response.StatusCode != status || status != http.StatusOK && strings.Contains(string(body), secretKey) {
		w.t.Fatalf("%s %s: status %d, want %d: %.200s", method, address, response.StatusCode, status, body)
	}
	return response, string(body)
}

func TestConsoleServesOnlyTheHolderOfItsURL(t *testing.T) {
	t.Parallel()
	c := startDemo(t, "--nodes=1", "--console=127.0.0.1:0")
	c.ok("", "put", secretKey, secretValue)
	record, err := os.ReadFile(filepath.Join(c.dir, "demo.json"))
	c.must(err)

	printed := []string{c.demo.Console, c.console("")}
	for i, link := range printed {
		origin, token, _ := strings.Cut(link, "/?token=")
		_, otherToken, _ := strings.Cut(printed[1-i], "/?token=")
		stranger := c.webClient("text/html")
		for _, path := range []string{"/api/keys", "/api/receipt?key=YQ", "/api/health", "/", "/?token=", "/?token=" + otherToken} {
			stranger.expect(http.StatusUnauthorized, "GET", origin+path)
		}
		stranger.expect(http.StatusUnauthorized, "POST", origin+"/api/demo/kill?node=0")
		if len(token) < 26 || strings.Contains(string(record), token) {
			t.Errorf("the token %q is short, or other users can read it in demo.json", token)
		}

		script := c.webClient("*/*")
		script.expect(http.StatusOK, "GET", link)
		if _, body := script.expect(http.StatusOK, "GET", origin+"/api/keys"); !strings.Contains(body, secretKey) {
			t.Errorf("a script with the cookie gets %s", body)
		}
		page := c.checkBrowserKeepsItsCookie(link)
		stranger.expect(http.StatusUnauthorized, "GET", page.String()+"api/keys")
	}
}

// checkBrowserKeepsItsCookie returns the address of the console's page.
func (c *cluster) checkBrowserKeepsItsCookie(link string) *url.URL {
	browser := c.webClient("text/html,*/*")
	response, _ := browser.expect(http.StatusOK, "GET", link)
	page := response.Request.URL
	if page.RawQuery != "" || response.Header.Get("Referrer-Policy") != "same-origin" {
		c.t.Errorf("the page is at %s, with the headers %v", page, response.Header)
	}
	if _, body := browser.expect(http.StatusOK, "GET", page.String()+"api/keys"); !strings.Contains(body, secretKey) {
		c.t.Errorf("the page gets %s", body)
	}
	otherPort := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if cookies := r.Cookies(); len(cookies) > 0 {
			c.t.Errorf("another server of the host gets %v at %s", cookies, r.URL)
		}
	}))
	defer otherPort.Close()
	for _, path := range []string{"/", "/api/keys"} {
		browser.expect(http.StatusOK, "GET", otherPort.URL+path)
	}
	return page
}
