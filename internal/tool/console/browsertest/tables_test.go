package browsertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// controls would colour a terminal, reverse the rest of a line, and start another.
const controls = "\x1b[31m\u202e\n"

// oddKeyspace is shown in quotes and with escapes.
const oddKeyspace = "<i class=injected>" + controls

// addClient returns the directory of a new client.
func (d *demo) addClient(name string, flags ...string) string {
	dir := filepath.Join(d.TempDir(), name)
	d.tagma(append([]string{"client", "add", "--out", dir}, flags...)...)
	return dir
}

// load has a client write until the test ends.
func (d *demo) load(client string, rate int, flags ...string) {
	d.cli.Start(append([]string{"bench", "--dir", client, "--seconds=600", "--callers=2", "--keys=3", "--rate", strconv.Itoa(rate)}, flags...)...)
}

// fillTable creates a table with the keys order-0000 and so on.
func (d *demo) fillTable(name string, keys int) {
	d.tagma("table", "create", name, "--shards=4")
	var lines strings.Builder
	for i := range keys {
		fmt.Fprintf(&lines, `{"key": "order-%04d", "value": "placed"}`+"\n", i)
	}
	d.cli.Stdin(lines.String()).Output("load", "-", "--table", name)
}

// fillDynamoDB creates the table Music, which has an index, with some items.
func (d *demo) fillDynamoDB(items ...string) {
	gateway := d.cli.DynamoDBGateway(d.dir)
	call := func(operation, body string) {
		testcluster.Await(d, func() error {
			if status, answer, err := gateway.Call(operation, body); status != http.StatusOK {
				return fmt.Errorf("%s: %s (%v)", operation, answer, err)
			}
			return nil
		})
	}
	call("CreateTable", `{"TableName": "Music", "BillingMode": "PAY_PER_REQUEST",
		"AttributeDefinitions": [{"AttributeName": "Artist", "AttributeType": "S"}, {"AttributeName": "Year", "AttributeType": "N"}],
		"KeySchema": [{"AttributeName": "Artist", "KeyType": "HASH"}, {"AttributeName": "Year", "KeyType": "RANGE"}],
		"GlobalSecondaryIndexes": [{"IndexName": "ByYear", "KeySchema": [{"AttributeName": "Year", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}]}`)
	for _, item := range items {
		call("PutItem", `{"TableName": "Music", "Item": `+item+`}`)
	}
}

func (p *page) goTo(view string, parameters ...string) {
	p.Helper()
	values := url.Values{}
	for i := 0; i < len(parameters); i += 2 {
		values.Set(parameters[i], parameters[i+1])
	}
	p.eval(fmt.Sprintf("location.hash = %q", view+"?"+values.Encode()))
}

// seeEscaped is seeAsText for a text that has controls.
func (p *page) seeEscaped(selector, text string) {
	p.Helper()
	p.seeAsText(selector, strconv.Quote(text))
	if p.eval(`/[\x1b\u202e]/.test(document.body.innerText)`) != "false" {
		p.Fatalf("the page shows a control character:\n%q", p.eval("document.body.innerText"))
	}
}

// answer replaces the console's answer to one route.
func (p *page) answer(path, body string) {
	p.Helper()
	p.eval(fmt.Sprintf("(real => window.fetch = (url, o) => url.startsWith(%q) ? Promise.resolve(new Response(%q)) : real(url, o))(window.fetch)", "api/"+path, body))
}

func jsonOf(text string) string {
	quoted, _ := json.Marshal(text) // a string has an encoding
	return string(quoted)
}

func TestTablesAndClients(t *testing.T) {
	d := newDemo(t)
	address, _ := d.serve("demo")
	d.fillTable("orders", 120)
	d.tagma("table", "create", "secret", "--keyspace", oddKeyspace)
	d.tagma("put", markup("key")+controls, markup("value")+controls, "--table", "secret", "--keyspace", oddKeyspace)
	billing := d.addClient("billing", "--keyspaces", "default/tables/orders/*")
	d.load(billing, 10, "--table", "orders", "--keyspace", "default")
	d.load(d.addClient("hidden"), 40, "--table", "secret", "--keyspace", oddKeyspace)
	p := newPage(t)
	p.open(address)

	browseItems(d, p)
	browseATable(d, p)
	seeTheLoad(p)
	confined, _ := d.serve("console", "--dir", billing)
	seeOnlyOneTable(p, confined)
	seeClaimsAndUnknownLoad(p)
}

func browseItems(d *demo, p *page) {
	artist := markup("artist") + controls
	d.fillDynamoDB(`{"Artist": {"S": "Nina"}, "Year": {"N": "1965"}, "Title": {"S": "Pastel Blues"}}`,
		`{"Artist": {"S": `+jsonOf(artist)+`}, "Year": {"N": "2001"}, `+jsonOf(oddKeyspace)+`: {"L": [{"S": "<b class=injected>\u202e"}]}}`)
	p.goTo("tables", "find", "music")
	p.see("#tables", "dynamodb")
	p.click("#tables a[href^='#keys'][href*='Music']")
	p.seeEscaped("#key-list", artist)
	p.see("#key-list", "Pastel Blues")
	p.await("document.querySelectorAll('#key-list tbody tr').length === 2 && !document.querySelector('#key-list').innerText.includes('leaves out')")
	p.await("(e => e && (e.click(), true))([...document.querySelectorAll('#key-list a.key')].find(a => a.innerText === '2001'))")
	p.seeEscaped("#key-history .item", oddKeyspace)
	p.seeEscaped("#key-history .item", artist)
	p.eval("(document.forms[0].prefix.value = 'Nina', document.forms[0].sort.value = '1966')")
	p.click("form button")
	p.see("#key-list", "No items")
	p.eval("document.forms[0].sort.value = '1965'")
	p.click("form button")
	p.see("#key-list", "Pastel Blues")
	p.click("#key-list a.key")
	p.see("#key-history", "Pastel Blues")
	p.await(`(r => (r.open('GET', 'api/history?' + location.hash.split('?')[1], false), r.send(),
		JSON.parse(r.responseText).key.text === '{"Artist":{"S":"Nina"},"Year":{"N":"1965"}}'))(new XMLHttpRequest)`)
	p.eval("document.forms[0].sort.value = ''")
	p.click("form button")
	p.await("/^Nina\\s+1965\\s+Title: Pastel Blues$/.test(document.querySelector('#key-list tbody')?.innerText.trim())")
}

func browseATable(d *demo, p *page) {
	p.goTo("keys", "keyspace", "orders")
	p.click("#related a")
	p.see("#key-list", "order-0000")
	p.goTo("keys", "table", "orders", "prefix", "order-")
	p.see("#key-list", "order-0049")
	p.click("#key-list .shortcuts a:last-child")
	p.see("#key-list", "order-0099")
	p.click("#key-list .shortcuts a:last-child")
	p.see("#key-list", "order-0119")
	p.click("#previous")
	p.see("#key-list", "order-0099")
	p.eval("scrollTo(0, document.body.scrollHeight)")
	p.click("#key-list tr:last-child a.key")
	p.see("#key-history", "placed")
	p.await("(top => top >= 0 && top < innerHeight)(document.querySelector('#key-history').getBoundingClientRect().top)")

	then := time.Now().Add(2 * time.Second).UTC().Format(time.RFC3339)
	p.fetches(http.StatusOK, "keys?table=orders&at="+then) // it is refused until that time
	d.tagma("put", "order-0001", "shipped", "--table", "orders")
	p.goTo("keys", "table", "orders", "prefix", "order-0001", "at", then)
	p.see("#past", then)
	p.click("#key-list a.key")
	p.await("(text => /placed/.test(text) && !/shipped/.test(text))(document.querySelector('#key-history').innerText)")
	p.click("#past a")
	p.see("#key-history", "shipped")
	p.click("#receipt")
	p.see("#key-history", "tagma receipt verify")
	p.goTo("keys", "table", "orders", "at", "<b class=injected>")
	p.seeAsText("#key-list", `"<b class=injected>": want a time with its zone`)

	p.goTo("keys", "keyspace", oddKeyspace, "table", "secret", "prefix", `"`)
	p.seeEscaped("#key-list", markup("key")+controls)
	p.click("#key-list a.key")
	p.seeEscaped("#key-history", markup("value")+controls)
	p.view("moves")
	p.seeEscaped("#view", oddKeyspace)
}

func seeTheLoad(p *page) {
	p.view("tables")
	p.await(`/^secret\s[^]*hidden [^]*orders\s+default\s+[1-9][^]*billing /.test(document.querySelector('#tables tbody')?.innerText)`)
	p.seeEscaped("#tables", oddKeyspace)
	p.click("#tables a")
	p.seeEscaped("#table", oddKeyspace)
	p.goTo("tables", "keyspace", "default", "table", "orders")
	p.see("#table", "billing")
	p.await("document.querySelectorAll('#shards tbody tr').length === 4")
	p.view("clients")
	p.await(`/^hidden\s[^]*secret \(table in[^]*billing\s[^]*orders \(table in default/.test(document.querySelector('#clients tbody')?.innerText)`)
	p.seeEscaped("#clients", oddKeyspace)
}

// seeOnlyOneTable opens a console whose key is confined to the table orders, while the others are in use.
func seeOnlyOneTable(p *page, address string) {
	p.open(address + "#tables")
	p.see("#tables", "billing")
	p.view("clients")
	p.see("#clients", "orders")
	for _, path := range []string{"tables", "clients", "keyspaces", "shards?keyspace=dynamodb&table=Music"} {
		body := p.eval(fmt.Sprintf("(r => (r.open('GET', %q, false), r.send(), r.responseText))(new XMLHttpRequest)", "api/"+path))
		for _, name := range []string{"secret", "injected", "hidden", "Music", "dynamodb"} {
			if strings.Contains(body, name) {
				p.Errorf("%s names %q: %s", path, name, body)
			}
		}
	}
	p.fetches(http.StatusForbidden, "keys?keyspace=dynamodb&table=Music", "keys?keyspace=dynamodb&table=missing", "keys?keyspace=dynamodb&table=Music&at=1s",
		"history?key=YQ&table=secret&keyspace="+url.QueryEscape(oddKeyspace), "keys?keyspace=default")
	p.fetches(http.StatusOK, "keys?table=orders", "keys?table=orders&at=1s")
}

// seeClaimsAndUnknownLoad shows answers of the kind that TestRanking gets from lying and silent nodes.
func seeClaimsAndUnknownLoad(p *page) {
	p.answer("clients", `{"known": true, "unknown_groups": [2], "clients": [], "claims": [{"node": 3, "group": 0, "client": {"key": "0123456789abcdef01"},
		"target": {"name": "<b class=injected>", "load": 9000, "calls": 1}}]}`)
	p.seeAsText("#claims", "<b class=injected>")
	p.see("#claims", "unconfirmed")
	p.see("#view", "lack the load of group 2")
	p.answer("tables", `{"known": false, "complete": true, "keyspaces": [], "total_tables": 1,
		"tables": [{"name": "old", "keyspace": "default", "table": true, "address": {}, "load": -1, "calls": -1, "bytes": 1}]}`)
	p.view("tables")
	p.await(`/^old\s+default\s+unknown\s+unknown/.test(document.querySelector('#tables tbody')?.innerText)`)
}
