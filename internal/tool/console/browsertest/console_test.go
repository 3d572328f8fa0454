package browsertest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func markup(source string) string {
	return `"'></pre><img class=injected src=x onerror="window.ran=1"><script>window.ran=1</script>&amp;` + source
}

func (p *page) seeAsText(selector, text string) {
	p.Helper()
	p.see(selector, text)
	if p.eval("!window.ran && !document.querySelector('.injected, body script')") != "true" {
		p.Fatalf("%q was parsed as HTML", text)
	}
}

// TestConsole is one story, because each step builds on the cluster that the last has left.
func TestConsole(t *testing.T) {
	d := newDemo(t)
	url, stop := d.serve("demo", "--zones=north,east,south,west", "--organisations=a,b,c,<b class=injected>d")
	p := newPage(t)
	otherSitesAreRefused(d, p, url)

	p.open(url)
	p.see("#banner", "4 nodes in 1 group. The group tolerates 1 crashed or lying node")
	p.see(".domains", "south")
	p.seeAsText("#node3", "<b class=injected>d")
	p.click("#traffic")
	for _, chart := range []string{"writes", "reads", "latency"} {
		p.await("parseFloat(document.querySelector('#%s b').innerText) > 0", chart)
	}
	p.see("#latency", "ms for the slowest 1%, median")
	p.click("#traffic")

	browseKeys(d, p)
	loseTheQuorum(d, p)
	cutALink(d, p)
	catchALiar(p)
	addANode(p)
	readTheRecords(d, p)

	stop()
	p.see("#banner", "Not connected")
	d.serve("demo") // must also start the added node and the replacement
	url, _ = d.serve("console")
	p.open(url)
	p.see("#banner", "5 nodes in 4 groups. Each group tolerates 1")
	p.see("#identity", "read-only")
	if buttons := p.eval("document.querySelectorAll('button').length"); buttons != "0" {
		t.Errorf("the read-only console has %s buttons", buttons)
	}
}

// All groups are healthy again after an eviction, but the cluster is not.
func TestEvictedZoneIsShown(t *testing.T) {
	d := newDemo(t)
	url, _ := d.serve("demo", "--nodes=5", "--group-size=4", "--zones=a,b,c,a,d")
	d.tagma("config", "set", "probe-interval", "500ms")
	d.tagma("config", "set", "evict-after", "2s")
	p := newPage(t)
	p.open(url)
	p.press("#kill4")
	p.see("#node4", "evicted")
	p.see("#banner", `tolerates 1 more fault. Zone "d" is down (node 4). Zone outage: NOT SURVIVED; the loss of zone "a" would stop`)
	p.see("#banner h1", "Node 4 is down")
}

func TestSpareReplacesALiar(t *testing.T) {
	url, _ := newDemo(t).serve("demo", "--spare")
	p := newPage(t)
	p.open(url)
	p.see("#node4", "spare")
	p.click("#corrupt4")
	p.see("#toast", "Node 4 is a spare")
	p.press("#corrupt2")
	p.see("#banner h1", "Node 2 lied and was replaced")
	p.see("#node2", "no longer answers")
	p.click("#restart2")
	p.see("#toast", "removed for lying")
	p.see("#remedy", "Give node 2 a new key")
	p.press("#remedy")
	p.see("#banner h1", "Healthy")
	p.see("#banner", "Node 2 lied and was replaced at")
}

func otherSitesAreRefused(d *demo, p *page, printed string) {
	url, _, _ := strings.Cut(printed, "/?")
	p.open(url + "/api/keys")
	p.see("body", "refused: open the whole URL")
	p.open(printed)
	p.see("#banner", "4 nodes")
	p.await("!location.href.includes('token') && document.cookie === ''")

	p.open(strings.Replace(url, "127.0.0.1", otherHost, 1) + "/api/activity")
	p.see("body", "refused: unknown host name")

	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Cookies()) > 0 || strings.HasPrefix(r.Referer(), url+"/") {
			d.Errorf("another server of the host gets the headers %v", r.Header)
		}
		_, _ = io.WriteString(w, `<html><form method=post action="`+url+`/api/demo/kill?node=0"><button>post</button></form><a href="`+url+`/api/keys">get</a>`)
	}))
	d.Cleanup(site.Close)
	p.open(printed)
	p.eval("location.href = '" + site.URL + "'") // this would send a Referer
	p.see("body", "post")
	for _, element := range []string{"button", "a"} {
		p.open(site.URL)
		p.click(element)
		p.see("body", "refused: the request came from another origin")
	}
}

func browseKeys(d *demo, p *page) {
	const keyspace = "<i class=injected>?&#"
	for _, value := range []string{"old", "new"} {
		d.tagma("put", markup("key"), markup(value), "--keyspace", keyspace)
	}
	p.view("keys")
	p.seeAsText("form", keyspace)
	p.eval(fmt.Sprintf("document.forms[0].keyspace.value = %q", keyspace))
	p.click("form button")
	p.seeAsText("#key-list", markup("key"))
	p.click("#key-list a.key")
	p.seeAsText("#key-history", markup("new"))
	p.seeAsText("#key-history", markup("old"))

	p.click("#receipt")
	p.see("#key-history", "tagma receipt verify")
	receipt := filepath.Join(d.TempDir(), "receipt.json")
	check(d.T, os.WriteFile(receipt, []byte(p.eval("decodeURIComponent(document.querySelector('a[download]').href.split(',')[1])")), 0o600))
	if out := d.tagma("receipt", "verify", receipt); !strings.Contains(out, "&amp;new") {
		d.Errorf("the receipt does not prove the value:\n%s", out)
	}
}

func loseTheQuorum(d *demo, p *page) {
	p.view("overview")
	d.tagma("table", "create", "growing")
	p.press("#kill3")
	p.see("#banner", "Node 3 is down")
	p.click("#kill3")
	p.see("#toast", "Node 3 has already stopped")
	faulty := testcluster.NewCLI(d, testcluster.Program(d, "internal/tool/console/testdata/faultynode")).Start(filepath.Join(d.dir, "node-3"), markup("state"))
	p.seeAsText("#node3", markup("state"))
	_ = faulty.Stop(syscall.SIGTERM) // the error reports the signal
	p.press("#kill1")
	p.see("#banner", "No quorum")
	p.seeAsText("#unavailable", "<i class=injected>?&#")
	p.see("#unavailable", "default/growing")
	p.view("groups")
	p.see("#view table", "no quorum")
	p.view("overview")
	p.press("#restart1")
	p.press("#restart3")
	p.see("#banner", "Healthy")
}

// cutALink gives nodes 1 and 3 a closed port for each other.
func cutALink(d *demo, p *page) {
	closed := testport.Address(d)
	var nodes []*testcluster.Process
	for _, ends := range [][2]string{{"1", "3"}, {"3", "1"}} {
		p.press("#kill" + ends[0])
		nodes = append(nodes, d.cli.Start("start", filepath.Join(d.dir, "node-"+ends[0]), "--address", ends[1]+"="+closed))
	}
	p.view("cluster")
	p.see("#link1-3", "missing")
	p.see("#link3-1", "missing")
	p.see("#links", "5 up, 1 missing")
	p.see("#doctor", "The link between nodes 1 and 3 is missing")
	for _, n := range nodes {
		_ = n.Stop(syscall.SIGTERM) // the error reports the signal
	}
	p.view("overview")
	p.press("#restart1")
	p.press("#restart3")
	p.see("#banner", "Healthy")
}

func catchALiar(p *page) {
	p.press("#corrupt2")
	p.see("#banner", "Node 2 is lying")
	p.click("#corrupt1")
	p.see("#toast", "No more nodes may lie")
	p.view("evidence")
	p.see("#view", "Only the holder of replica 2's private key can have signed this")
	p.seeForgedRoots()
	p.see("#conviction2", "no spare node can take them")
	p.view("cluster")
	p.see("#doctor", "Node 2 is convicted of lying")
	p.see("#doctor", "tagma node replace 2 --address HOST:PORT")
	p.see("#link0-1", "up")
	p.see("#link0-2", "not tested")
	p.see("#links .heading", "3 up, 3 not tested")
	p.await("document.querySelectorAll('#banner .primary').length === 1")
	p.see("#banner .primary", "Replace node 2")
	p.view("overview")
	p.see("#node2 .primary", "Replace")
	p.press("#remedy")
	p.see("#banner", "Healthy")
	p.see("#banner", "Node 2 lied and was replaced at")
	p.see("#banner .primary", "Add node")
}

func addANode(p *page) {
	p.view("moves")
	p.press("#add")
	p.see("#moved", "Group 0")
	p.await(`[...document.querySelectorAll('tr')].some(r => /^tagma-sample-\d\s+Group [1-4]/.test(r.innerText))`)
	p.await("document.querySelector('h1').innerText === 'Healthy' && document.querySelector('#banner').innerText.includes('4 groups')") // the new node shares a zone, so the other three are in every group
	p.click("a[href*='keyspace=tagma-sample-']")
	p.see("#key-list", "orders/")
}

func readTheRecords(d *demo, p *page) {
	d.tagma("keyspace", "delete", "<img class=injected src=x>", "--yes")
	p.view("events")
	p.seeAsText("#history", `Delete keyspace "<img class=injected src=x>"`)
	p.click("a[href$='kind=move']")
	p.await("/finished/.test(document.querySelector('#history')?.innerText) && !/Delete/.test(document.querySelector('#history').innerText)")
	d.tagma("config", "set", "shard-bytes", "4KiB")
	for i := range 40 {
		d.tagma("put", "--table", "growing", fmt.Sprint(i), strings.Repeat("x", 1000))
	}
	p.click("a[href$='kind=split']")
	p.see("#history", "finished its split")
	p.await(`(r => (r.open('GET', 'api/shards?keyspace=default&table=growing', false), r.send(),
		(page => page.shards.some(s => s.place.includes('/')) && page.total === page.table.shards)(JSON.parse(r.responseText))))(new XMLHttpRequest)`)
	p.view("cluster")
	p.see("#cluster", "a command needs 1 of 1 signature")
	p.see("#cluster", "0–4")
	p.see("#cluster", "no record of a backup")
	d.tagma("backup", filepath.Join(d.TempDir(), "backup"))
	p.see("#cluster", "The last backup is less than a minute old")
	p.see("#cluster", "A full backup finished")
	p.view("nodes")
	p.seeAsText("#view table", "<b class=injected>d")
	p.await(`[...document.querySelectorAll('tbody tr')].filter(r => /\d (Ki)?B\s+[\d.]+\s+[\d.,]+ ms\s+[\d.,]+ ms/.test(r.innerText)).length === 5`)
}
