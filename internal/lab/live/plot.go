package live

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
)

// used are the columns of samples.
var used = []struct {
	name string
	of   func(sample) float64
}{
	{"memory, MiB", func(x sample) float64 { return x.memory }},
	{"goroutines", func(x sample) float64 { return x.goroutines }},
	{"open files", func(x sample) float64 { return x.files }},
	{"rows, MiB", func(x sample) float64 { return x.rows }},
	{"log, MiB", func(x sample) float64 { return x.log }},
}

// slope is by how much the column grows in an hour, by least squares.
func slope(samples []sample, from float64, of func(sample) float64) float64 {
	var n, sx, sy, sxx, sxy float64
	for _, s := range samples {
		if s.minutes >= from {
			x, y := s.minutes/60, of(s)
			n, sx, sy, sxx, sxy = n+1, sx+x, sy+y, sxx+x*x, sxy+x*y
		}
	}
	if d := n*sxx - sx*sx; d > 0 {
		return (n*sxy - sx*sy) / d
	}
	return 0
}

// report writes the table and the plot. live is the bytes of what clients can read.
func (s *soak) report(b balance, live int) error {
	var t strings.Builder
	fmt.Fprintf(&t, "# Soak\n\n`tagma-live soak --minutes %g --warmup %g`, %s: 70 %% load and a fault a minute. %d values were overwritten,\n"+
		"and %d more writes acknowledged, %d of them lost; %d histories linearizable, %d undecided.\n"+
		"Keys and values take %d MiB in the end; a node keeps 64 in reserve. Growth an hour after the warm-up, and the value at the end.\n\n| Node |",
		s.minutes, s.warmup, time.Now().UTC().Format(time.DateOnly), s.l.overwritten.Load(), b.Acknowledged, b.Lost, s.l.histories.Load()-s.l.undecided.Load(), s.l.undecided.Load(), live>>20)
	for _, u := range used {
		fmt.Fprintf(&t, " %s |", u.name)
	}
	t.WriteString("\n|---" + strings.Repeat("|---", len(used)) + "|\n")
	for id, samples := range s.samples {
		if id == restless || len(samples) == 0 {
			continue
		}
		fmt.Fprintf(&t, "| %d |", id)
		for _, u := range used {
			fmt.Fprintf(&t, " %+.1f, %.0f |", slope(samples, s.warmup, u.of), u.of(samples[len(samples)-1]))
		}
		t.WriteByte('\n')
	}
	fmt.Fprintf(&t, "\nReplica %d is killed now and then and has no slopes.\n\n![What the nodes use over time](soak.svg)\n", restless)
	fmt.Fprint(s.out, t.String())
	return errors.Join(files.WriteOutput(filepath.Join(s.to, "soak.md"), []byte(t.String())),
		files.WriteOutput(filepath.Join(s.to, "soak.svg"), []byte(s.plot())))
}

// plot draws a panel a column and a line a node.
func (s *soak) plot() string {
	const width, height, gap = 640, 110, 34
	var t strings.Builder
	fmt.Fprintf(&t, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12"><rect width="100%%" height="100%%" fill="white"/>`+"\n",
		width+80, len(used)*(height+gap)+gap)
	for i, u := range used {
		top, high := gap+i*(height+gap), 1.0
		for _, samples := range s.samples {
			for _, x := range samples {
				high = max(high, u.of(x))
			}
		}
		fmt.Fprintf(&t, `<text x="50" y="%d">%s</text><text x="45" y="%d" text-anchor="end">%.0f</text><path d="M50 %dv%dh%d" fill="none" stroke="black"/>`+"\n",
			top-8, u.name, top+8, high, top, height, width)
		for id, samples := range s.samples {
			fmt.Fprintf(&t, `<polyline fill="none" stroke="%s" points="`, []string{"#0072b2", "#d55e00", "#009e73", "#999999"}[id%4])
			for _, x := range samples {
				fmt.Fprintf(&t, "%.1f,%.1f ", 50+float64(width)*min(1, x.minutes/s.minutes), float64(top+height)-float64(height)*u.of(x)/high)
			}
			t.WriteString("\"/>\n")
		}
	}
	fmt.Fprintf(&t, `<text x="50" y="%d">0 to %g minutes; blue, orange, green: replicas 0, 1, 2; grey: 3</text></svg>`+"\n", len(used)*(height+gap)+gap-8, s.minutes)
	return t.String()
}
