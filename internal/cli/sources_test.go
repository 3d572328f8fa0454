//go:build unix

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// hostileKeyspace would clear a terminal, and forge a line and a column.
const hostileKeyspace = "evil\x1b[2J\n\t\u202e<b>"

// loadEntry is a keyspace, table, shard or client in the JSON of a command or of the console.
type loadEntry struct {
	Name, Table, Keyspace string
	Bytes, Shards         int64
	Load, Calls           float64
}

// loadReport has the lists of all those answers.
type loadReport struct {
	Keyspaces, Tables, Clients []loadEntry
}

// TestWhoLoadsTheCluster has eight nodes and 200 tables. One client rewrites a key 300 times a second,
// and another scans 20,000 keys once a second. The tools must name them within 30 s.
func TestWhoLoadsTheCluster(t *testing.T) {
	testenv.FullTier(t)
	c := startManyTables(t)
	console := c.startConsole(c.dir)
	writer, scanner := c.tableOfClient("writer", "default", "counters"), c.tableOfClient("scanner", "dynamodb", "orders")
	began := time.Now()
	writes := c.repeat(300, 32, func(ctx context.Context) error {
		_, _, err := writer.Put(ctx, kv.Put{Key: []byte("hits"), Value: []byte("1")})
		return err
	})
	scans := c.repeat(1, 1, func(ctx context.Context) error {
		return scanner.Pages(ctx, kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}}, func(kv.RangeReply, int64) error { return nil })
	})
	testcluster.Await(t, func() error { return c.namesBothSources(console) })
	took := time.Since(began)
	t.Logf("named after %v, %d writes and %d scans:\n%s", took, writes.Load(), scans.Load(), c.ok("", "client", "ls"))
	if took > 30*time.Second {
		t.Errorf("that took %v", took)
	}
	testcluster.Await(t, func() error { return c.listsTables(console) })
	c.checkTableNames()
	c.checkConfinedListings()
	c.checkConfinedConsole()
}

func startManyTables(t *testing.T) tableCluster {
	tagma := testcluster.Tagma(t)
	nodes := testcluster.NewCLI(t, tagma).Init(filepath.Join(t.TempDir(), "cluster"), 8, "--group-size", "4")
	nodes.StartAll(tagma)
	c := tableCluster{&cluster{t: t, dir: nodes.Dir}, testcluster.Connect(t, client.Options{Dir: nodes.Dir, Timeout: time.Minute})}
	c.ok("", "status", "--wait")
	tables := [][2]string{{"default", "counters"}, {"dynamodb", "orders"}, {hostileKeyspace, "plain"}}
	for len(tables) < 200 {
		tables = append(tables, [2]string{"default", fmt.Sprint("idle", len(tables))})
	}
	c.must(errors.Join(health.Each(tables, func(x [2]string) error {
		_, err := c.client.Keyspace(x[0]).CreateTable(t.Context(), x[1], client.TableOptions{TableLayout: client.TableLayout{Shards: 2}})
		return err
	})...))
	var records strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&records, `{"key":"order%05d","value":"paid"}`+"\n", i)
	}
	c.ok(records.String(), "load", "-", "--keyspace", "dynamodb", "--table", "orders")
	return c
}

// tableOfClient adds a client key that is confined to a keyspace, and opens a table with it.
func (c tableCluster) tableOfClient(name, keyspace, table string) *client.Table {
	dir := filepath.Join(c.dir, "..", name)
	c.ok("", "client", "add", "--out", dir, "--keyspaces", keyspace+","+keyspace+"/*")
	t, err := testcluster.Connect(c.t, client.Options{Dir: dir, Keyspace: keyspace, Timeout: time.Minute}).Table(c.t.Context(), table)
	c.must(err)
	return t
}

// repeat makes calls at a rate until the test ends, and counts them.
func (c tableCluster) repeat(perSecond, callers int, call func(context.Context) error) *atomic.Int64 {
	ctx, began, started, done := c.t.Context(), time.Now(), new(atomic.Int64), new(atomic.Int64)
	var calling sync.WaitGroup
	c.t.Cleanup(calling.Wait)
	for range callers {
		calling.Go(func() {
			for { // a ticker would drop calls on a busy machine
				<-time.After(time.Until(began.Add(time.Duration(started.Add(1)) * time.Second / time.Duration(perSecond))))
				if err := call(ctx); ctx.Err() != nil {
					return
				} else if err != nil {
					c.t.Error(err)
				}
				done.Add(1)
			}
		})
	}
	return done
}

func reportOf[T any](c tableCluster, args ...string) (report T) {
	c.must(json.Unmarshal([]byte(c.ok("", append(args, "-w", "json")...)), &report))
	return report
}

func (c tableCluster) startConsole(dir string) testcluster.Console {
	return testcluster.OpenConsole(c.t, c.cli().Start("console", "--listen", "127.0.0.1:0", "--dir", dir).Stdout.Find("console: "))
}

func (c tableCluster) consoleReport(console testcluster.Console, path string) (report loadReport) {
	response, err := console.Get(path)
	c.must(err)
	var page struct {
		Clients []loadEntry
		Tables  []struct {
			loadEntry
			Table bool // in the commands' JSON, it is a name
		}
	}
	c.must(errors.Join(json.NewDecoder(response.Body).Decode(&page), response.Body.Close()))
	report.Clients = page.Clients
	for _, row := range page.Tables {
		report.Tables = append(report.Tables, row.loadEntry)
	}
	return report
}

// onlyBusy requires that two entries are busy, and that the others have less than a load.
func onlyBusy(list []loadEntry, others float64, want string) error {
	var busy []string
	for _, x := range list {
		if x.Load >= 20 {
			busy = append(busy, cmp.Or(x.Table, x.Name))
		} else if x.Load < 0 || x.Load >= others {
			return fmt.Errorf("%+v is not idle", x)
		}
	}
	if slices.Sort(busy); strings.Join(busy, " ") != want {
		return fmt.Errorf("%q are busy, want %s", busy, want)
	}
	return nil
}

// namesBothSources runs the tools that read tables last, because they cause load themselves.
func (c tableCluster) namesBothSources(console testcluster.Console) error {
	const shownAsZero = 0.5
	if err := onlyBusy(reportOf[loadReport](c, "keyspace", "ls").Tables, shownAsZero, "counters orders"); err != nil {
		return err
	}
	if err := errors.Join(
		onlyBusy(reportOf[loadReport](c, "client", "ls").Clients, 20, "scanner writer"),
		onlyBusy(c.consoleReport(console, "/api/clients").Clients, 20, "scanner writer"),
		onlyBusy(c.consoleReport(console, "/api/tables").Tables, shownAsZero, "counters orders"),
	); err != nil {
		return err
	}
	doctor := c.runWith(longTimeout, "", "doctor").out
	for _, want := range []string{"client writer on table counters of keyspace default", "client scanner on table orders of keyspace dynamodb", "\nnote     load"} {
		if !strings.Contains(doctor, want) {
			return fmt.Errorf("doctor does not say %q:\n%s", want, doctor)
		}
	}
	c.t.Log(doctor)
	return nil
}

// listsTables requires that the commands find the table of another keyspace, and agree on its size.
// On a busy machine a rate can dip, and a listing can lack the figures that were not confirmed in time.
func (c tableCluster) listsTables(console testcluster.Console) error {
	list := reportOf[struct {
		Tables  []string
		Details []loadEntry
		Others  []loadEntry `json:"other_tables"`
	}](c, "table", "ls")
	if len(list.Tables) != 198 || len(list.Details) != 198 || len(list.Others) != 2 {
		return fmt.Errorf("table ls has %d names, %d details, and the others %+v", len(list.Tables), len(list.Details), list.Others)
	}
	if err := onlyBusy(slices.Concat(list.Details, list.Others), 20, "counters orders"); err != nil {
		return err
	}
	orders := reportOf[struct {
		loadEntry
		Placement []loadEntry
	}](c, "table", "describe", "orders", "--keyspace", "dynamodb")
	if orders.Load < 2*orders.Calls || orders.Placement[0].Load <= 0 || orders.Placement[1].Load <= 0 {
		return fmt.Errorf("the scans are shown as %+v", orders)
	}
	for _, tables := range [][]loadEntry{list.Others, reportOf[loadReport](c, "keyspace", "ls").Tables, c.consoleReport(console, "/api/tables").Tables} {
		if !slices.ContainsFunc(tables, func(x loadEntry) bool { return x.Keyspace == "dynamodb" && x.Bytes == orders.Bytes }) {
			return fmt.Errorf("describe shows %d bytes, but another listing has %+v", orders.Bytes, tables)
		}
	}
	return nil
}

// checkTableNames requires that the commands point to another keyspace, and print its name safely.
func (c tableCluster) checkTableNames() {
	list := reportOf[struct{ Tables []string }](c, "table", "ls")
	c.expect("", "table describe orders", exitFailed, "there is table orders of keyspace dynamodb, so add --keyspace=dynamodb")
	if a := c.runWith(longTimeout, "", "table", "ls"); !slices.Equal(strings.Fields(a.out), list.Tables) || a.errors != "" {
		c.t.Errorf("table ls into a pipe: %+v", a)
	}
	for _, command := range []string{"keyspace ls", "keyspace ls --all", "table describe plain", "table ls --long"} {
		a := c.runWith(longTimeout, "", strings.Fields(command)...)
		if text := a.out + a.errors; !strings.Contains(text, `evil\x1b[2J\n\t\u202e<b>`) || strings.ContainsAny(text, "\x1b\t\u202e") {
			c.t.Errorf("%s printed %q", command, text)
		}
	}
}

// checkConfinedListings requires that the scanner's key sees its own table and load, and nothing of other keyspaces.
func (c tableCluster) checkConfinedListings() {
	for command, want := range map[string]string{
		"keyspace ls":     `\norders +dynamodb .* [1-9]\d+/s `,
		"table ls --long": `\norders .* 20000 .* [1-9]\d+/s .* dynamodb\n`,
		"client ls":       `\nscanner .* [1-9]\d+/s `,
		"doctor":          "client scanner on table orders",
	} {
		testcluster.Await(c.t, func() error {
			a := c.runWith(longTimeout, "", append(strings.Fields(command), "--dir", filepath.Join(c.dir, "..", "scanner"))...)
			if regexp.MustCompile(`counters|idle\d|evil|client writer|\nwriter `).MatchString(a.out + a.errors) {
				c.t.Errorf("%s reveals %+v", command, a)
			}
			if !regexp.MustCompile(want).MatchString(a.out) {
				return fmt.Errorf("%s printed %+v", command, a)
			}
			return nil
		})
	}
	for flag, want := range map[string]string{"": "not listed: table orders of keyspace dynamodb;", "--long": "may not use", "-w json": "may not use"} {
		c.expect("", "table ls --dir "+filepath.Join(c.dir, "..", "scanner")+" "+flag, exitFailed, want)
	}
}

// checkConfinedConsole does so for a console that has the scanner's key.
func (c tableCluster) checkConfinedConsole() {
	console := c.startConsole(filepath.Join(c.dir, "..", "scanner"))
	for path, want := range map[string]string{
		"tables": `"orders"`, "clients": `"scanner"`, "keyspaces": `"orders"`, "doctor": "client scanner on table orders",
		"keys?keyspace=dynamodb&table=orders": "order00000", "keys?keyspace=default&table=counters": "may not use", "shards?keyspace=default&table=counters": "no group lists",
	} {
		testcluster.Await(c.t, func() error {
			response, err := console.Get("/api/" + path)
			c.must(err)
			body, err := io.ReadAll(response.Body)
			c.must(errors.Join(err, response.Body.Close()))
			if response.StatusCode == http.StatusOK && regexp.MustCompile(`counters|idle\d|evil|hits`).Match(body) {
				c.t.Errorf("%s reveals %s", path, body)
			}
			if !strings.Contains(string(body), want) {
				return fmt.Errorf("%s lacks %s: %s", path, want, body)
			}
			return nil
		})
	}
}
