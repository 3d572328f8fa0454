package campaign

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/load"
	"github.com/tagma-db/tagma/sim"
)

const (
	workers        = 2
	repeatEvery    = 50  // the run of each seed that is a multiple of it is made twice
	garbagePercent = 400 // of the live heap before a collection: runs are short and small
)

// MaxReplayFile bounds the file in Campaign.Replay, in bytes.
const MaxReplayFile = 64 << 20

// Campaign is a series of runs. Set the exported fields, and call Run once.
type Campaign struct {
	Runs    int
	Seed    uint64 // of the first run
	Options sim.Options
	Replay  string // a file whose run replaces the three fields above
	Story   string // a file for the event log of a single run
	Shrink  bool   // minimize the first failing run

	mu      sync.Mutex
	next    int // run to make next
	made    int
	twice   int             // runs that were made twice
	again   int64           // messages in the second runs
	cpu     float64         // seconds of CPU time that all took
	results []sim.Result    // by run, without choices and marks
	reached map[string]bool // marks
	excused map[string]int  // see Report
}

// Report is what sim prints with -w json.
type Report struct {
	Format       int      `json:"format"`
	Runs         int      `json:"runs"`
	Violations   int      `json:"violations"`
	Rate         float64  `json:"messages_per_s_core"` // of CPU time
	FirstFailure *Failure `json:"first_failure"`
	Trace        string   `json:"trace"` // SHA-256 over the traces of all runs, in order
	Messages     int64    `json:"messages"`
	PerRun       int64    `json:"messages_per_run"`
	Fewest       int64    `json:"fewest_messages"` // in a run
	Shaken       float64  `json:"view_change_or_crash_share"`
	Byzantine    float64  `json:"byzantine_share"`
	Liars        int      `json:"byzantine_runs"`
	Codec        int      `json:"codec_runs"`
	Twice        int      `json:"repeated_runs"` // each the same again, else it is a violation
	Operations   int64    `json:"operations"`
	Missed       []string `json:"missed"` // rare things that no run reached
	Protocol     int      `json:"protocol"`

	// Excused counts how often the runs have waived a check, by the name of the excuse.
	Excused map[string]int `json:"excused"`
}

// Failure is a run that violated an invariant.
type Failure struct {
	Seed      uint64 `json:"seed"`
	Violation string `json:"violation"`
	Replay    string `json:"replay"` // the command that repeats it
}

// check refuses what no run can be made of. A cluster that stands no liar gets
// none unless one is asked for.
func (c *Campaign) check() error {
	o := &c.Options
	f := 1 // drawn clusters have 4 nodes or more
	if o.N != 0 {
		if !quorum.Size(o.N).Valid() {
			return advice.Usage(fmt.Sprintf("give 1 to %d, or 0 to leave it to the seed", quorum.MaxN), "--nodes is %d", o.N)
		}
		f = quorum.Size(o.N).F()
	}
	switch {
	case o.Tier != "" && o.Tier != "model" && o.Tier != "codec":
		return advice.Usage("give model or codec, or leave it out for a mix", "unknown tier %q", o.Tier)
	case c.Runs < 1:
		return advice.Usage("give at least 1", "--runs is %d", c.Runs)
	case o.Byzantine == "" && f == 0:
		o.Byzantine = "none"
	case o.Byzantine == "" || o.Byzantine == "none":
	case !slices.Contains(sim.Kinds(), o.Byzantine):
		return advice.Usage("choose one of "+strings.Join(sim.Kinds(), ", ")+" or none", "unknown behaviour %q", o.Byzantine)
	case f == 0:
		return advice.Usage("give at least 4", "with --nodes %d no replica may be Byzantine (f = 0)", o.N)
	case o.Crash:
		return advice.Usage("omit one of them", "--crash cannot be combined with --byzantine %s", shell.Word(o.Byzantine))
	}
	return nil
}

func (c *Campaign) readReplay() error {
	text, err := input.ReadText(c.Replay, MaxReplayFile)
	if err != nil {
		return err
	}
	script, err := decodeReplay(text)
	if err != nil {
		return advice.Refuse("use a file that `tagma sim` wrote", "%s is not a valid replay file: %.300s", c.Replay, err)
	}
	if served := protocol.OldestServed <= script.Protocol && script.Protocol <= protocol.Newest; script.Protocol != 0 && !served {
		return advice.Refuse("replay it with the release that wrote it",
			"%s is a run under protocol %d, and this build simulates only protocols %d to %d", c.Replay, script.Protocol, protocol.OldestServed, protocol.Newest)
	}
	c.Runs, c.Seed, c.Options = 1, script.Seed, script.Options
	return nil
}

func decodeReplay(text []byte) (script sim.Script, err error) {
	err = json.Unmarshal(text, &script)
	switch syntax, malformed := errors.AsType[*json.SyntaxError](err); {
	case malformed:
		err = fmt.Errorf("line %d: %w", 1+bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n")), err)
	case err != nil:
	case script.Format != sim.ScriptFormat:
		err = fmt.Errorf(`"format" is %d, and this build reads format %d`, script.Format, sim.ScriptFormat)
	case script.Choices == nil:
		err = errors.New(`"choices" is missing`)
	}
	return script, err
}

// Run checks the options and makes all runs. It writes the first that violates an
// invariant to a replay file in the working directory.
func (c *Campaign) Run(ctx context.Context) (*Report, error) {
	if c.Replay != "" {
		if err := c.readReplay(); err != nil {
			return nil, err
		}
	}
	if err := c.check(); err != nil {
		return nil, err
	}
	if c.Story == "" {
		return c.run(ctx)
	}
	if c.Runs != 1 {
		return nil, advice.Usage("add --runs 1", "--story requires a single run, not %d", c.Runs)
	}
	var report *Report
	err := files.StreamOutput(c.Story, func(out io.Writer) (err error) {
		c.Options.Log = func(line string) { _, _ = fmt.Fprintln(out, line) } // StreamOutput reports a failure
		report, err = c.run(ctx)
		return err
	})
	return report, err
}

func (c *Campaign) run(ctx context.Context) (*Report, error) {
	c.mu.Lock()
	c.results, c.reached = make([]sim.Result, c.Runs), map[string]bool{}
	c.excused = map[string]int{}
	c.mu.Unlock()
	defer debug.SetGCPercent(debug.SetGCPercent(garbagePercent))
	busy := stopwatch()
	var group sync.WaitGroup
	for range min(workers, c.Runs) {
		group.Go(func() { c.work(ctx) })
	}
	group.Wait()
	c.cpu = busy()
	if ctx.Err() != nil {
		return nil, advice.Refuse("run it again, with fewer --runs", "interrupted after %d of %d runs", c.made, c.Runs)
	}
	return c.report(ctx)
}

func (c *Campaign) work(ctx context.Context) {
	for ctx.Err() == nil {
		c.mu.Lock()
		i := c.next
		c.next++
		c.mu.Unlock()
		if i >= c.Runs {
			return
		}
		seed := c.Seed + uint64(i)
		r := sim.Run(seed, c.Options)
		again := seed%repeatEvery == 0 && r.Violation == "" && c.Story == ""
		if again && sim.Run(seed, c.Options).Trace != r.Trace {
			r.Violation = "determinism: the same seed produced a different run"
		}
		c.mu.Lock()
		if again {
			c.twice++
			c.again += int64(r.Delivered)
		}
		for _, name := range r.Marks {
			c.countMark(name)
		}
		r.Choices, r.Marks = nil, nil
		c.results[i] = r
		c.made++
		c.mu.Unlock()
	}
}

// Progress returns how many runs are done, and how many of them violated an invariant.
// It may be called during Run.
func (c *Campaign) Progress() (made, runs, violations int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.results {
		if c.results[i].Violation != "" {
			violations++
		}
	}
	return c.made, len(c.results), violations
}

// countMark notes a mark of a run, or adds up the uses of an excuse. The caller holds the lock.
func (c *Campaign) countMark(mark string) {
	var uses int
	if _, err := fmt.Sscanf(mark, "excused %d times:", &uses); err != nil {
		c.reached[mark] = true
		return
	}
	_, name, _ := strings.Cut(mark, ": ")
	c.excused[name] += uses
}

// report adds the runs up; of the first that broke an invariant it writes the
// choices.
func (c *Campaign) report(ctx context.Context) (*Report, error) {
	r := &Report{Format: 1, Protocol: c.results[0].Protocol, Runs: c.Runs, Twice: c.twice, Missed: sim.Missed(c.reached), Excused: c.excused}
	hash := sha256.New()
	shaken := 0
	for i := range c.results {
		x := &c.results[i]
		hash.Write(x.Trace[:])
		r.Messages += int64(x.Delivered)
		r.Operations += int64(x.Operations)
		if x.ViewChanges > 0 || x.Crashes > 0 {
			shaken++
		}
		if x.Byzantine > 0 {
			r.Liars++
		}
		if x.Codec {
			r.Codec++
		}
		if i == 0 || int64(x.Delivered) < r.Fewest {
			r.Fewest = int64(x.Delivered)
		}
		if x.Violation == "" {
			continue
		}
		if r.Violations++; r.FirstFailure == nil {
			failure, err := c.keep(ctx, x)
			if err != nil {
				return nil, err
			}
			r.FirstFailure = failure
		}
	}
	r.Trace = hex.EncodeToString(hash.Sum(nil))
	r.PerRun = r.Messages / int64(c.Runs)
	r.Shaken, r.Byzantine = float64(shaken)/float64(c.Runs), float64(r.Liars)/float64(c.Runs)
	r.Rate = float64(r.Messages+c.again) / max(c.cpu, 1e-9)
	return r, nil
}

// maxShrink bounds the runs that --shrink makes.
const maxShrink = 3000

// keep makes a failed run again to have its choices, and writes them.
func (c *Campaign) keep(ctx context.Context, x *sim.Result) (*Failure, error) {
	name := c.Replay
	script := sim.Script{Format: sim.ScriptFormat, Seed: x.Seed, Shows: x.Violation, Options: c.Options}
	script.Protocol = x.Protocol
	if name == "" || c.Shrink {
		script.Log = nil
		if name = fmt.Sprintf("tagma-sim-%d.json", x.Seed); c.Shrink {
			name = fmt.Sprintf("tagma-sim-%d-small.json", x.Seed)
			c.shrunk(ctx, &script)
		} else if script.Choices == nil {
			script.Record = true
			script.Choices = script.Run().Choices
		}
		text, err := json.Marshal(script)
		if err != nil {
			return nil, err
		}
		if err := files.WriteOutput(name, append(text, '\n')); err != nil {
			return nil, err
		}
	}
	return &Failure{script.Seed, script.Shows, "tagma sim --replay " + shell.Word(name)}, nil
}

// shrunk makes a script smaller that breaks an invariant.
func (c *Campaign) shrunk(ctx context.Context, script *sim.Script) {
	invariant, _, _ := strings.Cut(script.Shows, ":")
	runs, shown := 0, script.Shows
	*script = sim.Shrink(*script, func(r *sim.Result) bool {
		if found, _, _ := strings.Cut(r.Violation, ":"); found != invariant {
			return false
		}
		shown = r.Violation
		return true
	}, func() bool { runs++; return runs <= maxShrink && ctx.Err() == nil })
	script.Shows = shown
}

// stopwatch measures the CPU time of this process, in seconds; where there is no
// /proc, the time on the clock times the processors at work.
func stopwatch() (read func() float64) {
	began := time.Now()
	before, ok := load.CPUSeconds([]int{os.Getpid()})
	return func() float64 {
		if now, still := load.CPUSeconds([]int{os.Getpid()}); ok && still {
			return now - before
		}
		return time.Since(began).Seconds() * float64(min(workers, runtime.NumCPU()))
	}
}
