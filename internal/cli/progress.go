package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// progress tells how far something is: a bar on a terminal, else a line now and
// then. Only one goroutine uses it.
type progress struct {
	out      io.Writer
	terminal bool
	what     string // is counted
	count    int64
	size     int64 // in all, in bytes or milliseconds; 0 if unknown
	done     int64 // of the size
	began    time.Time
	told     time.Time
	shown    bool
}

const (
	barPause  = 100 * time.Millisecond
	linePause = 5 * time.Second
	barWidth  = 30
)

func newProgress(out io.Writer, what string, size int64) *progress {
	p := &progress{out: out, what: what, size: size, began: time.Now()}
	p.told = p.began
	if f, ok := out.(*os.File); ok {
		info, err := f.Stat()
		p.terminal = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	return p
}

// add notes how many there are, and how much more of the size is done.
func (p *progress) add(count int64, more int) {
	p.count, p.done = count, p.done+int64(more)
	pause := linePause
	if p.terminal {
		pause = barPause
	}
	if now := time.Now(); now.Sub(p.told) >= pause {
		p.told = now
		p.show()
	}
}

func (p *progress) show() {
	rate := float64(p.count) / max(time.Since(p.began).Seconds(), 0.001)
	text := fmt.Sprintf("%s %d, %.0f %ss/s", p.what, p.count, rate, p.what)
	if p.size > 0 {
		share := min(float64(p.done)/float64(p.size), 1)
		text = fmt.Sprintf("%3.0f %%  %s", 100*share, text)
		if p.terminal {
			full := int(share * barWidth)
			text = "[" + strings.Repeat("=", full) + strings.Repeat(" ", barWidth-full) + "] " + text
		}
	}
	if p.terminal {
		fmt.Fprintf(p.out, "\r\x1b[K%s", text)
		p.shown = true
	} else {
		fmt.Fprintln(p.out, text)
	}
}

// note prints a line of its own.
func (p *progress) note(format string, args ...any) {
	p.clear()
	_ = printLine(p.out, format, args...) // there is nowhere to report a failure
}

// end leaves the line free for what follows.
func (p *progress) end() { p.clear() }

func (p *progress) clear() {
	if p.shown {
		fmt.Fprint(p.out, "\r\x1b[K")
		p.shown = false
	}
}

// periodically calls show every few seconds until stop, for work of unknown size.
func periodically(show func()) (stop func()) {
	done := make(chan struct{})
	go func() {
		for ticks := time.Tick(linePause); ; {
			select {
			case <-done:
				return
			case <-ticks:
				show()
			}
		}
	}()
	return func() { done <- struct{}{} }
}
