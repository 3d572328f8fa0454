//go:build screenshots

package browsertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

func (p *page) save(name string) {
	p.await("!document.body.innerText.includes('Asking the replicas')")
	png, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	check(p.T, err)
	check(p.T, os.WriteFile(filepath.Join(os.Getenv("SCREENSHOTS"), name+".png"), png, 0o644))
}

func (p *page) saveViews(prefix string) {
	for _, view := range []string{"nodes", "tables", "clients", "moves", "groups", "events", "cluster", "evidence", "keys", "overview"} {
		if p.view(view); view == "keys" {
			p.eval("location.hash = 'keys?key=Y29uZmln'") // "config"
			p.see("#key-history", "History")
		}
		p.save(prefix + "-" + view)
	}
}

// newZonedDemo starts a demo with some keys, and returns the URL of its console.
func newZonedDemo(t *testing.T, nodes string) (*demo, string) {
	d := newDemo(t)
	url, _ := d.serve("demo", "--nodes", nodes, "--group-size=4", "--zones=frankfurt,dublin,paris,stockholm", "--organisations=bank,insurer,exchange,auditor")
	d.tagma("put", "config", `{"limit": 100}`)
	d.tagma("put", "config", `{"limit": 250, "currency": "EUR"}`)
	d.tagma("put", "greeting", "hello")
	d.tagma("config", "set", "evict-after", "1h")
	d.tagma("table", "create", "orders")
	return d, url
}

// TestScreenshotsOfFourNodes saves every view for review, with a liar and without a quorum.
func TestScreenshotsOfFourNodes(t *testing.T) {
	d, url := newZonedDemo(t, "4")
	d.tagma("backup", filepath.Join(t.TempDir(), "backup"))
	certificate := testcluster.NewCertificate(t, consoleHost)
	p := newPage(t, certificate)
	p.open(url)
	p.click("#traffic")
	p.see("#banner", "Healthy")
	p.save("4-healthy")
	p.press("#corrupt2")
	p.view("evidence")
	p.see("#view", "proof of the conviction")
	p.view("overview")
	p.await("/last [2-9]\\d s/.test(document.querySelector('#writes').innerText)")
	p.save("4-lying") // docs/operating/console.png
	p.click("#traffic")
	p.saveViews("4")
	p.view("moves")
	p.press("#add")
	p.see("#moved", "Group")
	p.save("4-moving")

	for _, line := range []string{"user add root", "user grant-role root root", "auth enable"} {
		d.cli.Stdin(password + "\n").Output(strings.Fields(line + " --table orders")...)
	}
	p.open(d.serveRemote(certificate))
	p.see("form.login", "Log in")
	p.save("4-login")
	p.logIn("app", password)
	p.see("#key-list", "may read")
	p.save("4-login-limited")
	p.click("#logout")
	p.logIn("root", password)
	p.see("#banner", "lying")
	p.saveViews("4-login")

	p.open(url)
	p.press("#kill1")
	p.press("#kill3")
	p.see("#banner", "No quorum")
	p.saveViews("4-no-quorum")
}

// TestScreenshotsOfManyNodes saves every view of 64 nodes, before and after a group loses its quorum.
func TestScreenshotsOfManyNodes(t *testing.T) {
	d, url := newZonedDemo(t, "64")
	p := newPage(t)
	p.open(url)
	p.click("#traffic")
	p.see("#banner", "tolerates")
	p.await("/last [1-9]\\d s/.test(document.querySelector('#writes').innerText) && parseFloat(document.querySelector('#writes b').innerText) > 0")
	p.click("#traffic")
	p.saveViews("64")
	get := "(path => (r => (r.open('GET', path, false), r.send(), JSON.parse(r.responseText)))(new XMLHttpRequest))"
	owner := p.eval(get + "('api/keyspaces').list.find(k => k.name === 'tagma-sample-0').group")
	for id := range strings.SplitSeq(p.eval(get+"('api/activity').groups.find(g => g.group === "+owner+").nodes.slice(2)"), ",") {
		check(t, testcluster.KillNode(filepath.Join(d.dir, "node-"+id)))
	}
	p.see("#banner", "No quorum")
	p.saveViews("64-no-quorum")
}

// TestScreenshotsOfLoad saves the views of tables, clients and items while three clients write.
func TestScreenshotsOfLoad(t *testing.T) {
	d := newDemo(t)
	url, _ := d.serve("demo")
	d.fillTable("orders", 3000)
	d.fillTable("invoices", 200)
	d.fillTable("sessions", 10)
	d.load(d.addClient("checkout"), 120, "--table", "sessions", "--keyspace", "default")
	d.load(d.addClient("billing"), 20, "--table", "orders", "--keyspace", "default", "--value=20000")
	d.load(d.addClient("scheduler"), 10, "--keyspace", "config")
	d.fillDynamoDB(`{"Artist": {"S": "Nina Simone"}, "Year": {"N": "1965"}, "Title": {"S": "Pastel Blues"}, "Tags": {"SS": ["blues", "jazz"]}, "Label": {"M": {"Name": {"S": "Philips"}}}}`,
		`{"Artist": {"S": "Nina Simone"}, "Year": {"N": "1966"}, "Title": {"S": "Wild Is the Wind"}, "InStock": {"BOOL": true}}`)
	p := newPage(t)
	p.open(url + "#clients")
	p.await(`/checkout\s+\S+\s+1\d\d/.test(document.body.innerText) && /scheduler/.test(document.body.innerText)`)
	p.save("load-clients")
	p.view("tables")
	p.see("#tables", "checkout")
	p.save("load-tables")
	p.goTo("tables", "keyspace", "default", "table", "orders")
	p.see("#shards", "Internal name")
	p.save("load-shards")
	p.goTo("keys", "keyspace", "dynamodb", "table", "Music")
	p.click("#key-list a.key")
	p.see("#key-history", "Attribute")
	p.save("load-items")
	p.goTo("keys", "table", "orders", "prefix", "order-000", "at", "5s")
	p.see("#past", "the past")
	p.click("#key-list a.key")
	p.see("#key-history", "placed")
	p.save("load-past")
}
