package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
)

// report collects a workload's Markdown tables and its plot. It prints each line
// at once, as progress.
type report struct {
	markdown       strings.Builder
	xLabel, yLabel string
	columns        []string       // of the current table
	seen           map[string]int // how many of its rows have these labels
	cells          []cell         // every figure, in the order of the text
	series         map[string]plotter.XYs
}

func (r *report) line(text string) {
	fmt.Println(text)
	r.markdown.WriteString(text + "\n")
}

func (r *report) table(columns ...string) {
	r.columns, r.seen = columns, map[string]int{}
	r.line("")
	r.row(columns)
	r.line(strings.Repeat("|---", len(columns)) + "|")
}

func (r *report) row(cells []string, numbers ...float64) {
	labels := strings.Join(cells, "/")
	if r.seen[labels]++; r.seen[labels] > 1 {
		labels += fmt.Sprint("#", r.seen[labels])
	}
	for _, n := range numbers {
		if !math.IsNaN(n) && !math.IsInf(n, 0) {
			r.cells = append(r.cells, cell{labels, r.columns[len(cells)], n})
		}
		switch {
		case math.IsNaN(n):
			cells = append(cells, "")
		case n < 10:
			cells = append(cells, fmt.Sprintf("%.2f", n))
		default:
			cells = append(cells, fmt.Sprintf("%.0f", n))
		}
	}
	r.line("| " + strings.Join(cells, " | ") + " |")
}

func (r *report) point(series string, x, y float64) {
	if r.series == nil {
		r.series = map[string]plotter.XYs{}
	}
	r.series[series] = append(r.series[series], plotter.XY{X: x, Y: y})
}

// write saves the report as path.md and path.svg.
func (r *report) write(path string) error {
	p := plot.New()
	p.X.Label.Text, p.Y.Label.Text = r.xLabel, r.yLabel
	p.Legend.Top, p.Legend.Left = true, true
	for i, name := range slices.Sorted(maps.Keys(r.series)) {
		line, err := plotter.NewLine(r.series[name])
		if err != nil {
			return err
		}
		line.Color, line.Dashes, line.Width = plotutil.Color(i), plotutil.Dashes(i), vg.Points(2)
		p.Add(line)
		p.Legend.Add(name, line)
	}
	p.X.Min, p.Y.Min, p.Y.Max = 0, 0, 1.3*p.Y.Max // leaves room for the legend
	return errors.Join(os.WriteFile(path+".md", []byte(r.markdown.String()), 0o644), p.Save(18*vg.Centimeter, 10*vg.Centimeter, path+".svg"))
}
