package main

import (
	"strings"
	"testing"
)

func TestHeadlinesFollowTheResults(t *testing.T) {
	records := completeRecords()
	// Each step changes one figure in so many runs, and keeps the earlier changes.
	for _, step := range []struct {
		section string
		cell
		runs int
		want string
	}{
		{"copies", cell{"Tagma/backup/1", "Seconds", 3}, 3, "of all, relative to etcd: a full backup (a million keys) | 1 s | 3 s |"},
		{"fleet", cell{"get/256/shared-both/Tagma/", "Ops/s", 0.5}, 3, "with a fleet of hosts: gets from 256 hosts | 1/s | 0.5/s |"},
		{"sustained", cell{"put/256/Tagma", "Ops/s", 50}, 3, ": a full backup ("},  // a win
		{"sustained", cell{"put/256/Tagma", "p99 ms", 50}, 1, ": a full backup ("}, // an outlier
		{"dynamodb", cell{"put/64/etcd/", "Ops/s", 50}, 3, "16 shards | no such API | 1/s |"},
		{"dynamodb", cell{"get/64/etcd/", "Ops/s", 50}, 3, ": a full backup ("}, // that is the gateway, and not etcd
		{"transactions", cell{"uniform/Tagma, 8 nodes", "Transactions/s", 0.25}, 2, "customers (SmallBank, 8 nodes) | 1/s | 0.25/s |"},
		{"large-store", cell{"Tagma/insert/1", "Written B/key", 5}, 3, ": bytes written for an insert (a large store) | 1 | 5 |"},
		{"slow-links", cell{"1/Tagma via gateway", "Puts/s", 0}, 3, "(slow links, gateway) | 1/s | 0/s |"},
	} {
		left := step.runs
		for _, r := range records {
			for i, c := range r.Cells {
				if r.Section == step.section && c.Row == step.Row && c.Column == step.Column && left > 0 {
					r.Cells[i] = step.cell
					left--
				}
			}
		}
		if left > 0 {
			t.Fatalf("the page has no figure %v", step.cell)
		}
		table, err := headlineTable(records, pageSections, headlines, worstHeadlines)
		if err != nil || !strings.Contains(table, step.want) {
			t.Errorf("after %v, got %v and\n%s\nwant %q", step.cell, err, table, step.want)
		}
	}
}

func TestWorstResultIsTagmasEvenIfItWinsEveryRow(t *testing.T) {
	s := pageSection{name: "small", columns: etcdAndTagma, rows: []pageRow{{"Puts", "$SYSTEM", "Ops/s", "/s"}}}
	records := []record{{Section: s.name, Cells: []cell{{"etcd", "Ops/s", 1}, {"Tagma", "Ops/s", 2}}}}
	if c, err := (worstHeadline{"Worst", s.name}).find(records, []pageSection{s}); err != nil || c.etcd != 1 || c.tagma != 2 {
		t.Errorf("got %+v and %v", c, err)
	}
}

func TestHeadlineNeedsBothFigures(t *testing.T) {
	h := headlines[0]
	for _, system := range []string{"etcd", h.system} {
		r := completeRecords()[0]
		r.Cells = []cell{{"put/1/" + system, h.column, 1}}
		if c, err := h.find([]record{r}, pageSections); err == nil {
			t.Errorf("with only the figure of %s, got %+v", system, c)
		}
	}
}
