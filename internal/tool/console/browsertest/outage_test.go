package browsertest

import (
	"syscall"
	"testing"
	"time"
)

// noticeTime is how soon the page must say that its figures are old.
const noticeTime = 10 * time.Second

var views = []string{"overview", "nodes", "groups", "tables", "clients", "moves", "events", "cluster", "evidence", "keys"}

// seeOldFigures waits for the notice in the open view, and then finds it in all others.
func (p *page) seeOldFigures(fault time.Time) {
	p.Helper()
	p.see("#age", "figures are old")
	if took := time.Since(fault); took > noticeTime {
		p.Errorf("the page calls its figures old only after %v", took)
	}
	for _, name := range views {
		p.view(name)
		p.see("#age", "figures are old")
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
	p.eval("fetch('api/demo/kill?node=1', {method: 'POST'})")
	p.seeOldFigures(time.Now())

	p.goTo("tables", "keyspace", "default", "table", "unlisted")
	p.see("#view", "Some groups do not answer")
	p.view("overview")
	p.see("#banner", "No quorum")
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
	check(t, console.Cmd.Process.Signal(syscall.SIGCONT))
	p.seeCurrentFigures()
}
