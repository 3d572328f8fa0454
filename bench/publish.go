package main

import (
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// placeholder matches a part of a page that -publish writes, with its name.
var placeholder = regexp.MustCompile(`(?s)<!-- bench: (\S+) -->\n.*?<!-- /bench -->`)

// publish rewrites the tables of the pages from the latest records. It changes no page unless it can write all of them.
func publish(recordsPath string, pages ...string) error {
	records, err := latestRecords(recordsPath)
	if err != nil {
		return err
	}
	parts, err := pageParts(records, pageSections, headlines)
	if err != nil {
		return err
	}
	texts := make([]string, len(pages))
	for i, page := range pages {
		old, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		if texts[i], err = fillPage(string(old), parts); err != nil {
			return fmt.Errorf("%s: %w", page, err)
		}
	}
	for i, page := range pages {
		if err := os.WriteFile(page, []byte(texts[i]), 0o644); err != nil {
			return err
		}
		log.Printf("wrote %s", filepath.Base(page))
	}
	return nil
}

func fillPage(page string, parts map[string]string) (filled string, err error) {
	filled = placeholder.ReplaceAllStringFunc(page, func(old string) string {
		name := placeholder.FindStringSubmatch(old)[1]
		if parts[name] == "" {
			err = errors.Join(err, fmt.Errorf("there is no table %q", name))
		}
		return "<!-- bench: " + name + " -->\n" + parts[name] + "<!-- /bench -->"
	})
	return filled, err
}

// pageParts returns the text of each placeholder: a table for each section, the origin, and the README's headlines.
func pageParts(records []record, sections []pageSection, headlines []headline) (map[string]string, error) {
	from := records[0].origin
	parts := map[string]string{"origin": fmt.Sprintf("Every figure is of commit `%s`, on one machine with %s.\n", from.Commit, from.Machine)}
	summary := "| Workload | etcd | Tagma |\n|---|---|---|\n"
	for _, s := range sections {
		runs := slices.DeleteFunc(slices.Clone(records), func(r record) bool { return r.Section != s.name || r.Args != s.args })
		table, err := s.table(runs)
		if err != nil {
			return nil, fmt.Errorf("section %s of commit %s: %w; run -record %[1]s", s.name, from.Commit, err)
		}
		parts[s.name] = table
		for _, h := range headlines {
			if h.section == s.name {
				summary += markdownRow(h.title, h.format(median(h.values(runs, "etcd"))), h.format(median(h.values(runs, h.system))))
			}
		}
	}
	parts["headlines"] = summary
	return parts, nil
}

// table shows the median of each figure, with its range if there are several runs, and says how many runs failed.
func (s pageSection) table(runs []record) (string, error) {
	header := []string{""}
	for _, c := range s.columns {
		header = append(header, c.title)
	}
	text := markdownRow(header...) + strings.Repeat("|---", len(header)) + "|\n"
	for _, row := range s.rows {
		line, found := []string{row.title}, false
		for _, c := range s.columns {
			values := row.values(runs, c.system)
			line, found = append(line, row.formatRange(values)), found || len(values) > 0
		}
		if !found {
			return "", fmt.Errorf("no run has measured %q", row.title)
		}
		text += markdownRow(line...)
	}
	count := fmt.Sprint(len(runs), " runs")
	if len(runs) == 1 {
		count = "One run"
	}
	text += fmt.Sprintf("\n%s of `-record %s`", count, s.name)
	if failed := len(slices.DeleteFunc(slices.Clone(runs), func(r record) bool { return r.Failure == "" })); failed > 0 {
		text += fmt.Sprintf(", of which %d failed", failed)
	}
	return text + ".\n", nil
}

func markdownRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

// values returns the figure of a system from each run that has it, in ascending order.
func (r pageRow) values(runs []record, system string) (values []float64) {
	row := regexp.MustCompile("^(" + strings.ReplaceAll(r.row, "$SYSTEM", regexp.QuoteMeta(system)) + ")$")
	for _, run := range runs {
		if i := slices.IndexFunc(run.Cells, func(c cell) bool { return c.Column == r.column && row.MatchString(c.Row) }); i >= 0 {
			values = append(values, run.Cells[i].Value)
		}
	}
	slices.Sort(values)
	return values
}

func median(sorted []float64) float64 {
	if len(sorted) == 0 {
		return math.NaN()
	}
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func (r pageRow) format(value float64) string {
	if math.IsNaN(value) {
		return ""
	}
	return significant(value) + r.unit
}

func (r pageRow) formatRange(sorted []float64) string {
	text := r.format(median(sorted))
	if len(sorted) > 1 {
		text += fmt.Sprintf(" (%s to %s)", significant(sorted[0]), significant(sorted[len(sorted)-1]))
	}
	return text
}

// significant rounds a figure to two significant digits below 100, and otherwise to three, and groups its thousands.
func significant(value float64) string {
	digits := 3
	if value < 100 {
		digits = 2
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(value, 'g', digits, 64), 64) // any formatted float parses
	text := strconv.FormatFloat(rounded, 'f', -1, 64)
	for at := len(text) - 3; rounded >= 1000 && at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
