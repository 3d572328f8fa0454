package browsertest

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// noticeTime is how soon the page must say that its figures are old.
const noticeTime = 10 * time.Second

// seeOldFigures waits for the notice in the open view, and then finds it in all others that the page offers.
func (p *page) seeOldFigures(fault time.Time) {
	p.Helper()
	p.see("#age", "figures are old")
	if took := time.Since(fault); took > noticeTime {
		p.Errorf("the page calls its figures old only after %v", took)
	}
	p.await("!document.querySelector('#view').innerText.includes('confirmed by a quorum')")
	views := p.eval("[...document.querySelectorAll('nav a')].map(a => a.hash.slice(1))")
	for name := range strings.SplitSeq(views, ",") {
		p.view(name)
		if notice := p.eval("document.querySelector('#age').innerText"); !strings.Contains(notice, "figures are old") {
			p.Errorf("the view %s has the notice %q", name, notice)
		}
	}
}

func (p *page) seeCurrentFigures() {
	p.Helper()
	p.await("document.querySelector('#banner h1')?.innerText === 'Healthy' && !document.querySelector('#age').innerText")
}

func TestLostQuorumMakesFiguresOld(t *testing.T) {
	d := newDemo(t)
	url, _ := d.serve("demo")
	d.fillTable("orders", 3)
	p := newPage(t)
	p.open(url)
	p.press("#kill3")
	p.see("#banner", "Node 3 is down")
	p.goTo("keys", "table", "orders")
	p.await(`/confirmed by a quorum at \d\d:\d\d:\d\d/.test(document.querySelector('#key-list')?.innerText)`)
	p.await("!document.querySelector('#age').innerText")
	p.eval("fetch('api/demo/kill?node=1', {method: 'POST'}).then(() => { window.killed = true })")
	p.await("window.killed === true")
	p.seeOldFigures(time.Now())

	p.goTo("tables", "keyspace", "default", "table", "unlisted")
	p.see("#view", "Some groups do not answer")
	p.see("#age", "figures are old")
	p.see("#banner", "No quorum")
	for _, name := range []string{"groups", "nodes"} {
		p.view(name)
		p.await(`[...document.querySelectorAll('#view th')].every((title, i) =>
			!/^(Latency|p50|p99)/i.test(title.innerText) ||
			[...document.querySelectorAll('#view tbody tr')].every(row => row.cells[i].innerText === '–'))`)
	}
	p.view("overview")
	p.see("#latency b", "–")
	p.press("#restart1")
	p.press("#restart3")
	p.seeCurrentFigures()
}

func TestStoppedConsoleMakesFiguresOld(t *testing.T) {
	d := newDemo(t)
	d.serve("demo")
	console := d.cli.Start("console", "--listen=127.0.0.1:0")
	p := newPage(t)
	p.open(console.Stdout.Find("console: "))
	p.seeCurrentFigures()
	check(t, console.Cmd.Process.Signal(syscall.SIGSTOP))
	defer func() { _ = console.Cmd.Process.Signal(syscall.SIGCONT) }() // or it could not be stopped after a failure
	p.seeOldFigures(time.Now())
	p.see("#banner", "Not connected")
	p.view("overview")
	p.see("#writes b", "–")
	check(t, console.Cmd.Process.Signal(syscall.SIGCONT))
	p.seeCurrentFigures()
}
