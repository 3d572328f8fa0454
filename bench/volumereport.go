package main

import (
	"fmt"
	"math"
	"strings"

	"github.com/tagma-db/tagma/internal/base/memory"
)

// The bounds of -check.
const (
	maxWALBytes        = 512 * mib
	minReturnedPercent = 90
)

type figure struct {
	name  string
	value float64 // NaN: it does not apply
}

// The figures of a span make three tables.
var volumeTables = []func(reading) []figure{speedFigures, diskFigures, steadinessFigures}

func speedFigures(r reading) []figure {
	return []figure{{"Seconds", r.seconds}, {"Keys/s", 1 / r.perKey(r.seconds)}, {"CPU µs/key", r.perKey(1e6 * r.cpuSeconds)},
		{"p50 ms", millis(r.calls, 50)}, {"p99 ms", millis(r.calls, 99)}, {"Max ms", millis(r.calls, 100)}}
}

func diskFigures(r reading) []figure {
	tables, trees, disk := r.appended(tableFile), r.appended(treeFile), r.last().disk
	return []figure{{"Read B/key", r.perKey(r.readBytes)}, {"Written B/key", r.perKey(r.writtenBytes)},
		{"To tables", r.perKey(tables)}, {"To trees", r.perKey(trees)}, {"To WAL and rest", r.perKey(max(r.writtenBytes-tables-trees, 0))},
		{"Disk MiB", disk.sum() / mib}, {"In tables", disk[tableFile] / mib}, {"In trees", disk[treeFile] / mib}}
}

func steadinessFigures(r reading) []figure {
	wal, resident := r.peaks()
	return []figure{{"Peak WAL MiB", wal / mib}, {"Peak memory MiB", resident / mib},
		{"View changes", r.views}, {"Failed calls", r.failed}, {"Lost leases", r.lostLeases},
		{"Light put p50 ms", millis(r.lightPuts, 50)}, {"Light put p99 ms", millis(r.lightPuts, 99)},
		{"Light get p50 ms", millis(r.lightGets, 50)}, {"Light get p99 ms", millis(r.lightGets, 99)}}
}

func progressLine(r reading) string {
	var parts []string
	for _, figures := range volumeTables {
		for _, f := range figures(r) {
			if !math.IsNaN(f.value) {
				parts = append(parts, fmt.Sprintf("%s %.0f", f.name, f.value))
			}
		}
	}
	return strings.Join(parts, ", ")
}

// violations lists the bounds that a span has broken.
func (r reading) violations(budget memory.Budget) (found []string) {
	for _, f := range []figure{{"view changes", r.views}, {"failed calls", r.failed}, {"lost leases", r.lostLeases}} {
		if f.value > 0 {
			found = append(found, fmt.Sprintf("%s: %.0f", f.name, f.value))
		}
	}
	wal, resident := r.peaks()
	if wal >= maxWALBytes {
		found = append(found, fmt.Sprintf("a WAL reached %.0f MiB, and must stay under %d", wal/mib, maxWALBytes/mib))
	}
	if resident > float64(budget) {
		found = append(found, fmt.Sprintf("a node used %.0f MiB of memory, with a budget of %v", resident/mib, budget))
	}
	return found
}

// volumeResults collect the rows of all systems, which run one after the other.
type volumeResults struct {
	report
	spans      []namedSpan
	singles    []figure
	violations []string
}

type namedSpan struct {
	system, phase string
	stored        int // keys at its end
	reading
}

func (r *volumeResults) print() {
	for _, figures := range volumeTables {
		for i, span := range r.spans {
			columns, values := []string{"System", "Phase", "Keys"}, []float64(nil)
			for _, f := range figures(span.reading) {
				columns, values = append(columns, f.name), append(values, f.value)
			}
			if i == 0 {
				r.table(columns...)
			}
			r.row([]string{span.system, span.phase, fmt.Sprint(span.stored)}, values...)
		}
	}
	r.table("Measurement", "Result")
	for _, f := range r.singles {
		r.row([]string{f.name}, f.value)
	}
	for _, violation := range r.violations {
		r.line("\nViolation: " + violation)
	}
}
