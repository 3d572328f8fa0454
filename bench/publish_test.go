package main

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPageKeepsEveryRunOfTheLatestOrigin(t *testing.T) {
	puts := pageRow{"Puts", "put/$SYSTEM", "Ops/s", "/s"}
	section := pageSection{name: "small", args: "-workloads hot", columns: etcdAndTagma, rows: []pageRow{puts}}
	here, path := origin{"abc", "two cores"}, filepath.Join(t.TempDir(), "new", recordsFile)
	run := func(at origin, etcd, tagma float64) record {
		cells := []cell{{"put/Tagma via gateway", "Ops/s", 1}, {"put/etcd", "p50 ms", 1}, {"put/etcd", "Ops/s", etcd}, {"put/Tagma", "Ops/s", tagma}}
		return record{origin: at, Section: section.name, Args: section.args, Cells: cells}
	}
	otherLoad := run(here, 5, 5)
	otherLoad.Args += " -turn 1m"
	for _, r := range []record{
		run(origin{"old", here.Machine}, 7, 7), run(here, 9498, 11079), run(origin{here.Commit, "64 cores"}, 1e6, 1e6), otherLoad,
		{origin: here, Section: section.name, Args: section.args, Failure: "a put timed out"}, run(here, 9000, 12.34), run(here, 9100, 12000),
	} {
		if err := r.appendTo(path); err != nil {
			t.Fatal(err)
		}
	}
	records, err := latestRecords(path)
	if err != nil {
		t.Fatal(err)
	}
	parts, err := pageParts(records, []pageSection{section})
	if err != nil {
		t.Fatal(err)
	}
	if parts["headlines"], err = headlineTable(records, []pageSection{section}, []headline{{"small", "Tagma", puts}}, nil); err != nil {
		t.Fatal(err)
	}
	page, err := fillPage("a\n<!-- bench: small -->\nstale\n<!-- /bench -->\nb\n<!-- bench: headlines -->\n<!-- /bench -->\n", parts)
	want := "a\n<!-- bench: small -->\n|  | etcd | Tagma |\n|---|---|---|\n| Puts | 9,100/s (9,000 to 9,500) | 11,100/s (12 to 12,000) |\n\n" +
		"4 runs of `-record small`, of which 1 failed.\n<!-- /bench -->\nb\n" +
		"<!-- bench: headlines -->\n| Workload | etcd | Tagma |\n|---|---|---|\n| Puts | 9,100/s | 11,100/s |\n<!-- /bench -->\n"
	if err != nil || page != want {
		t.Errorf("got %v and\n%s\nwant\n%s", err, page, want)
	}
	if _, err := fillPage("<!-- bench: typo -->\n<!-- /bench -->", parts); err == nil {
		t.Error("an unknown table is accepted")
	}
}

// completeRecords returns three runs of every section, in which each figure of the page is 1.
func completeRecords() (records []record) {
	labels := strings.NewReplacer(`\d+`, "1", ".*", "")
	for _, s := range pageSections {
		r := record{origin: origin{"abc", "two cores"}, Section: s.name, Args: s.args}
		for _, row := range s.rows {
			for _, c := range s.columns {
				r.Cells = append(r.Cells, cell{strings.ReplaceAll(labels.Replace(row.row), "$SYSTEM", c.system), row.column, 1})
			}
		}
		for range pageRuns {
			r.Cells = slices.Clone(r.Cells)
			records = append(records, r)
		}
	}
	return records
}

func TestPublishNeedsThreeRunsOfOneCommit(t *testing.T) {
	page, text := filepath.Join(t.TempDir(), "page.md"), "<!-- bench: origin -->\nold\n<!-- /bench -->\n"
	if err := os.WriteFile(page, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	const tooFew = "section distance has 2 of 3 complete runs"
	for name, c := range map[string]struct {
		change func(*record)
		want   string
	}{
		"a failure":       {func(r *record) { r.Failure = "a put timed out" }, tooFew},
		"other arguments": {func(r *record) { r.Args += " -turn 1m" }, tooFew},
		"another commit":  {func(r *record) { r.Commit = "def" }, "cannot mix"},
		"another machine": {func(r *record) { r.Machine = "64 cores" }, "cannot mix"},
	} {
		records := completeRecords()
		c.change(&records[len(records)-1])
		if err := publish(records, page); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %s, got %v, want %q", name, err, c.want)
		}
		if after, err := os.ReadFile(page); err != nil || string(after) != text {
			t.Errorf("with %s, the page has become %q (%v)", name, after, err)
		}
	}
	if err := publish(completeRecords(), page); err != nil {
		t.Fatal(err)
	}
	if after, err := os.ReadFile(page); err != nil || !strings.Contains(string(after), "commit `abc`") {
		t.Errorf("the page has become %q (%v)", after, err)
	}
}

func TestRowWithoutAFigureIsRefused(t *testing.T) {
	s := pageSection{columns: etcdAndTagma, rows: []pageRow{{"Puts", "put/$SYSTEM", "Ops/s", "/s"}}}
	if table, err := s.table([]record{{Cells: []cell{{"put/1/Tagma", "Ops/s", 1}}}}); err == nil {
		t.Errorf("got\n%s", table)
	}
}

func TestSectionsAreValidAndOnThePage(t *testing.T) {
	page, err := os.ReadFile("../docs/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range pageSections {
		if _, err := parseOptions(strings.Fields(s.args)); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
		if !strings.Contains(string(page), "<!-- bench: "+s.name+" -->") {
			t.Errorf("the page lacks the section %s", s.name)
		}
	}
	for _, h := range headlines {
		if !slices.Contains(sectionNames(), h.section) {
			t.Errorf("%q has the unknown section %s", h.title, h.section)
		}
	}
}

func TestReportKeepsItsFigures(t *testing.T) {
	var r report
	r.table("System", "Phase", "Seconds", "Keys/s")
	r.row([]string{"Tagma", "backup"}, 39, math.NaN())
	r.row([]string{"Tagma", "backup"}, math.Inf(1), 6)
	if want := []cell{{"Tagma/backup", "Seconds", 39}, {"Tagma/backup#2", "Keys/s", 6}}; !slices.Equal(r.cells, want) {
		t.Errorf("got %v, want %v", r.cells, want)
	}
}

func TestRowsAreNumberedWithinTheirTable(t *testing.T) {
	var r report
	for _, column := range []string{"Seconds", "Disk MiB"} {
		r.table("System", column)
		r.row([]string{"Tagma"}, 1)
	}
	if want := []cell{{"Tagma", "Seconds", 1}, {"Tagma", "Disk MiB", 1}}; !slices.Equal(r.cells, want) {
		t.Errorf("got %v, want %v", r.cells, want)
	}
}

func TestMedianOfTwoRunsFavoursNeither(t *testing.T) {
	if got, want := (pageRow{unit: " s"}).formatRange([]float64{2, 4}), "3 s (2 to 4, from only 2 of the runs)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDescribeMachine(t *testing.T) {
	for flags, sha := range map[string]string{"avx2 sha_ni bmi2": "with", "fp sha1 sha2": "with", "avx2 user_shstk": "without"} {
		got := describeMachine("model name\t: Xeon\nflags\t: "+flags+"\n", 2, 23.6)
		if want := "2 cores (Xeon, " + sha + " SHA instructions) and 24 GiB of memory"; got != want {
			t.Errorf("with the flags %s, got %q, want %q", flags, got, want)
		}
	}
}

func TestSignificantDigits(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 0.0749: "0.075", 4.34: "4.3", 99.6: "100", 459.4: "459", 999.7: "1,000", 1234567: "1,230,000"} {
		if got := significant(value); got != want {
			t.Errorf("%v is shown as %s, want %s", value, got, want)
		}
	}
}
