// Package browsertest drives the console of a real demo in headless Chromium.
// Run it with `make check-console`.
package browsertest

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const patience = 2 * time.Minute // for one condition, on a loaded machine

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestMain(m *testing.M) { testcluster.Main(m) }

// demo is a cluster directory and the commands that use it.
type demo struct {
	*testing.T
	dir string
	cli testcluster.CLI
}

func newDemo(t *testing.T) *demo {
	dir := filepath.Join(t.TempDir(), "demo")
	return &demo{t, dir, testcluster.NewCLI(t, testcluster.Tagma(t), "TAGMA_DIR="+dir, "TAGMA_CONSOLE=127.0.0.1:0")}
}

func (d *demo) tagma(args ...string) string {
	d.Helper()
	return d.cli.Env("TAGMA_TIMEOUT=" + patience.String()).Output(args...)
}

// serve starts `tagma demo` or `tagma console`, and returns the URL that it prints.
func (d *demo) serve(args ...string) (url string, stop func()) {
	p := d.cli.Start(append(args, "--listen=127.0.0.1:0")...)
	url = p.Stdout.Find("console: ")
	p.Stdout.Find("ready")
	return url, func() { _ = p.Stop(syscall.SIGTERM) }
}

// page is a browser tab. A script error, or a request beyond loopback, fails the test.
type page struct {
	*testing.T
	ctx context.Context
}

// otherHost resolves to loopback in the browser, as after DNS rebinding.
const otherHost = "other.test"

// consoleHost also resolves to loopback, and is in the certificate of a remote console.
const consoleHost = "console.test"

var ownURL = regexp.MustCompile(`^https?://(127\.0\.0\.1|` + otherHost + `|` + consoleHost + `):`)

// newPage starts a browser that trusts the given certificates.
func newPage(t *testing.T, trusted ...testcluster.Certificate) *page {
	var keys []string
	for _, c := range trusted {
		hash := sha256.Sum256(c.Pair.Leaf.RawSubjectPublicKeyInfo)
		keys = append(keys, base64.StdEncoding.EncodeToString(hash[:]))
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU, chromedp.WSURLReadTimeout(patience),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("ignore-certificate-errors-spki-list", strings.Join(keys, ",")),
		chromedp.Flag("host-resolver-rules", "MAP "+otherHost+" 127.0.0.1, MAP "+consoleHost+" 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
	ctx, stopBrowser := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stopBrowser)
	ctx, closeTab := chromedp.NewContext(ctx)
	t.Cleanup(closeTab)
	check(t, chromedp.Do(ctx, chromedp.EmulateViewport(1200, 720)))
	check(t, chromedp.Listen(ctx, func(event any) {
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			t.Errorf("script error: %+v", e.ExceptionDetails.Exception)
		case *network.EventRequestWillBeSent:
			if url := e.Request.URL; strings.HasPrefix(url, "http") && !ownURL.MatchString(url) {
				t.Errorf("the page requested %s", url)
			}
		}
	}))
	return &page{t, ctx}
}

func (p *page) open(url string) {
	p.Helper()
	check(p.T, chromedp.Do(p.ctx, chromedp.Navigate(url)))
}

func (p *page) eval(script string) string {
	p.Helper()
	text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string]("String("+script+")"))
	check(p.T, err)
	return text
}

// await polls a JavaScript condition. Evaluating it fails while the tab navigates.
func (p *page) await(format string, args ...any) {
	p.Helper()
	condition := fmt.Sprintf(format, args...)
	began := time.Now()
	testcluster.Await(p, func() error {
		if holds, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool]("Boolean("+condition+")")); !holds {
			text, _ := chromedp.Run(p.ctx, chromedp.Evaluate[string]("document.body.innerText")) // it only helps to explain a failure
			return fmt.Errorf("never true: %s (error: %v)\nthe page says:\n%s", condition, err, text)
		}
		return nil
	})
	p.Logf("%.1f s: %s", time.Since(began).Seconds(), condition)
}

// see waits until an element shows a text.
func (p *page) see(selector, text string) {
	p.Helper()
	p.await("document.querySelector(%q)?.innerText.includes(%q)", selector, text)
}

// click finds and clicks an element in one step, because a refresh may move it.
func (p *page) click(selector string) {
	p.Helper()
	p.await("(e => e?.checkVisibility() && !e.disabled && (e.click(), true))(document.querySelector(%q))", selector)
}

// press clicks a demo's button and waits until the action has succeeded.
func (p *page) press(selector string) {
	p.Helper()
	p.click(selector)
	p.await("!document.querySelector('#add').disabled")
	if failure := p.eval("document.querySelector('#toast').innerText"); failure != "" {
		p.Fatalf("%s: %s", selector, failure)
	}
}

func (p *page) view(name string) {
	p.Helper()
	p.click("nav a[href='#" + name + "']")
	p.await("document.querySelector('nav [aria-current]').hash === '#%s'", name)
}
