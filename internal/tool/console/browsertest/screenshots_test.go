//go:build screenshots

package browsertest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

func (p *page) save(name string) {
	p.await("!document.body.innerText.includes('Asking the replicas')")
	png, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	check(p.T, err)
	check(p.T, os.WriteFile(filepath.Join(os.Getenv("SCREENSHOTS"), name+".png"), png, 0o644))
}

func (p *page) saveViews(prefix string) {
	for _, view := range []string{"moves", "groups", "evidence", "keys", "overview"} {
		if p.view(view); view == "keys" {
			p.eval("location.hash = 'keys?key=Y29uZmln'") // "config"
			p.see("#key-history", "History")
		}
		p.save(prefix + "-" + view)
	}
}

// TestScreenshots saves every view for review, with a liar and without a quorum.
func TestScreenshots(t *testing.T) {
	for _, nodes := range []string{"4", "12"} {
		t.Run(nodes, func(t *testing.T) {
			d := newDemo(t)
			url, _ := d.serve("demo", "--nodes", nodes, "--group-size=4", "--zones=frankfurt,dublin,paris,stockholm", "--organisations=bank,insurer,exchange,auditor")
			d.tagma("put", "config", `{"limit": 100}`)
			d.tagma("put", "config", `{"limit": 250, "currency": "EUR"}`)
			d.tagma("put", "greeting", "hello")
			p := newPage(t)
			p.open(url)
			p.click("#traffic")
			p.see("#banner", "Healthy")
			p.save(nodes + "-healthy")
			p.press("#corrupt2")
			p.view("evidence")
			p.see("#view", "proven by its signature")
			p.view("overview")
			p.await("/last [2-9]\\d s/.test(document.querySelector('#writes').innerText)")
			p.saveViews(nodes)
			p.click("#traffic")
			p.view("moves")
			p.press("#add")
			p.see("#moved", "Group")
			p.save(nodes + "-moving")
			p.view("overview")
			p.press("#kill1")
			p.press("#kill3")
			p.see("#banner", "No quorum")
			p.saveViews(nodes + "-no-quorum")
		})
	}
}
