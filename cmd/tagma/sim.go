package main

import (
	"bufio"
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

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/tool/load"
	"github.com/tagma-db/tagma/quorum"
	"github.com/tagma-db/tagma/sim"
)

const (
	simWorkers = 2
	manyRuns   = 800 // reach everything that sim.Missed knows
	simTwice   = 50  // the run of every so manieth seed is made twice
	simGarbage = 400 // percent of the live heap before a collection: runs are short and small
)

func (a *app) simCmd() *cobra.Command {
	s := &simulation{}
	kinds := strings.Join(sim.Kinds(), ", ") + " or none"
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Simulate clusters under faults and check the invariants",
		Long: `Sim runs the nodes of one group on simulated networks, disks and clocks. It injects
crashes, partitions, Byzantine replicas and a hostile client, and checks the protocol's
invariants after every event. The cluster runs the newest protocol version unless
--protocol names another. The same seed gives the same run; one run in fifty is
repeated to verify that.

If an invariant is violated, sim saves the first failing run to a file for --replay
and exits with code 4. --shrink minimizes that run first, which can take minutes.`,
		Example: `  tagma sim --runs 2000 --seed 1
  tagma sim --runs 500 --crash
  tagma sim --runs 200 --messages 30000
  tagma sim --seed 17 --runs 1 --story run.txt
  tagma sim --replay tagma-sim-17.json --shrink
  tagma sim --replay tagma-sim-17-small.json --story run.txt`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if s.replay != "" {
				if cmd.Flags().Changed("protocol") {
					return usage("omit it; the file says which version it was recorded under", "--protocol cannot be combined with --replay")
				}
				if err := s.readReplay(); err != nil {
					return err
				}
			}
			if err := s.check(); err != nil {
				return err
			}
			return s.run(cmd.Context(), a)
		},
	}
	f := cmd.Flags()
	f.IntVar(&s.runs, "runs", 200, "`number` of runs")
	f.Uint64Var(&s.seed, "seed", 1, "`seed` of the first run, incremented for each further run")
	f.StringVar(&s.options.Tier, "tier", "", "simulation `tier`: model (simulated signatures and storage) or codec (Ed25519, Pebble) (default: mostly model)")
	f.IntVar(&s.options.Protocol, "protocol", client.NewestProtocol(), "protocol `version` of the simulated cluster")
	f.StringVar(&s.replay, "replay", "", "replay the run saved in this `file`")
	f.BoolVar(&s.shrink, "shrink", false, "minimize the first failing run")
	f.StringVar(&s.story, "story", "", "write the event log to this `file` (with --runs 1 or --replay)")
	f.IntVar(&s.options.Messages, "messages", 0, "`number` of messages delivered before faults stop (0: 6,000 to 16,000, or fewer in a slow cluster)")
	f.IntVar(&s.options.N, "nodes", 0, "number of replicas (0: 4 to 7, chosen by the seed)")
	f.StringVar(&s.options.Byzantine, "byzantine", "", "`behaviour` of Byzantine replicas: "+kinds+" (default: chosen by the seed)")
	f.BoolVar(&s.options.Crash, "crash", false, "inject power failures of one or all nodes, without Byzantine faults")
	return cmd
}

// simulation is one campaign.
type simulation struct {
	runs          int
	seed          uint64
	replay, story string
	shrink        bool
	options       sim.Options

	mu      sync.Mutex
	next    int // run to make next
	made    int
	twice   int             // runs that were made twice
	again   int64           // messages in the second runs
	cpu     float64         // seconds of CPU time that all took
	results []sim.Result    // by run, without choices and marks
	reached map[string]bool // marks
}

// simReport is what sim prints with -w json.
type simReport struct {
	Format       int         `json:"format"`
	Runs         int         `json:"runs"`
	Violations   int         `json:"violations"`
	Rate         float64     `json:"messages_per_s_core"` // of CPU time
	FirstFailure *simFailure `json:"first_failure"`
	Trace        string      `json:"trace"` // SHA-256 over the traces of all runs, in order
	Messages     int64       `json:"messages"`
	PerRun       int64       `json:"messages_per_run"`
	Fewest       int64       `json:"fewest_messages"` // in a run
	Shaken       float64     `json:"view_change_or_crash_share"`
	Byzantine    float64     `json:"byzantine_share"`
	Liars        int         `json:"byzantine_runs"`
	Codec        int         `json:"codec_runs"`
	Twice        int         `json:"repeated_runs"` // each the same again, else it is a violation
	Operations   int64       `json:"operations"`
	Missed       []string    `json:"missed"` // rare things that no run reached
	Protocol     int         `json:"protocol"`
}

type simFailure struct {
	Seed      uint64 `json:"seed"`
	Violation string `json:"violation"`
	Replay    string `json:"replay"` // the command that repeats it
}

// check refuses what no run can be made of. A cluster that stands no liar gets
// none unless one is asked for.
func (s *simulation) check() error {
	o := &s.options
	f := 1 // drawn clusters have 4 nodes or more
	if o.N != 0 {
		if !quorum.Size(o.N).Valid() {
			return usage(fmt.Sprintf("give 1 to %d, or 0 to leave it to the seed", quorum.MaxN), "--nodes is %d", o.N)
		}
		f = quorum.Size(o.N).F()
	}
	switch {
	case o.Tier != "" && o.Tier != "model" && o.Tier != "codec":
		return usage("give model or codec, or leave it out for a mix", "unknown tier %q", o.Tier)
	case o.Protocol < 0 || o.Protocol == 0 && s.replay == "" || o.Protocol > client.NewestProtocol():
		return usage(fmt.Sprintf("this build simulates versions 1 to %d", client.NewestProtocol()), "--protocol is %d", o.Protocol)
	case s.runs < 1:
		return usage("give at least 1", "--runs is %d", s.runs)
	case o.Byzantine == "" && f == 0:
		o.Byzantine = "none"
	case o.Byzantine == "" || o.Byzantine == "none":
	case !slices.Contains(sim.Kinds(), o.Byzantine):
		return usage("choose one of "+strings.Join(sim.Kinds(), ", ")+" or none", "unknown behaviour %q", o.Byzantine)
	case f == 0:
		return usage("give at least 4", "with --nodes %d no replica may be Byzantine (f = 0)", o.N)
	case o.Crash:
		return usage("omit one of them", "--crash cannot be combined with --byzantine %q", o.Byzantine)
	}
	return nil
}

func (s *simulation) readReplay() error {
	text, err := input.ReadText(s.replay, maxReplayFile)
	if err != nil {
		return err
	}
	script, err := decodeReplay(text)
	if err != nil {
		return advice.Refuse("use a file that `tagma sim` wrote", "%s is not a valid replay file: %.300s", s.replay, err)
	}
	s.runs, s.seed, s.options = 1, script.Seed, script.Options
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

// run makes all runs on two workers and reports.
func (s *simulation) run(ctx context.Context, a *app) (err error) {
	if s.story != "" {
		if s.runs != 1 {
			return usage("add --runs 1", "--story requires a single run, not %d", s.runs)
		}
		f, err := os.Create(s.story)
		if err != nil {
			return err
		}
		defer f.Close()
		out := bufio.NewWriter(f)
		defer out.Flush()
		s.options.Log = func(line string) { fmt.Fprintln(out, line) }
	}
	s.results, s.reached = make([]sim.Result, s.runs), map[string]bool{}
	defer debug.SetGCPercent(debug.SetGCPercent(simGarbage))
	stop, busy := s.tellProgress(a.err), stopwatch()
	var group sync.WaitGroup
	for range min(simWorkers, s.runs) {
		group.Go(func() { s.work(ctx) })
	}
	group.Wait()
	s.cpu = busy()
	stop()
	if ctx.Err() != nil {
		return advice.Refuse("run it again, with fewer --runs", "interrupted after %d of %d runs", s.made, s.runs)
	}
	r, err := s.report(ctx)
	if err == nil {
		err = a.printSim(r)
	}
	if err == nil && r.Violations > 0 {
		err = errBad
	}
	return err
}

func (s *simulation) work(ctx context.Context) {
	for ctx.Err() == nil {
		s.mu.Lock()
		i := s.next
		s.next++
		s.mu.Unlock()
		if i >= s.runs {
			return
		}
		seed := s.seed + uint64(i)
		r := sim.Run(seed, s.options)
		again := seed%simTwice == 0 && r.Violation == "" && s.story == ""
		if again && sim.Run(seed, s.options).Trace != r.Trace {
			r.Violation = "determinism: the same seed produced a different run"
		}
		s.mu.Lock()
		if again {
			s.twice++
			s.again += int64(r.Delivered)
		}
		for _, name := range r.Marks {
			s.reached[name] = true
		}
		r.Choices, r.Marks = nil, nil
		s.results[i] = r
		s.made++
		s.mu.Unlock()
	}
}

// tellProgress prints a line every few seconds until it is stopped.
func (s *simulation) tellProgress(out io.Writer) (stop func()) {
	done, over := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(over)
		ticker := time.NewTicker(linePause)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				s.mu.Lock()
				bad := 0
				for i := range s.results {
					if s.results[i].Violation != "" {
						bad++
					}
				}
				fmt.Fprintf(out, "%d of %d runs, %d violations\n", s.made, s.runs, bad)
				s.mu.Unlock()
			case <-done:
				return
			}
		}
	}()
	return func() { close(done); <-over }
}

// report adds the runs up; of the first that broke an invariant it writes the
// choices.
func (s *simulation) report(ctx context.Context) (*simReport, error) {
	r := &simReport{Format: 1, Protocol: s.results[0].Protocol, Runs: s.runs, Twice: s.twice, Missed: sim.Missed(s.reached)}
	hash := sha256.New()
	shaken := 0
	for i := range s.results {
		x := &s.results[i]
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
			failure, err := s.keep(ctx, x)
			if err != nil {
				return nil, err
			}
			r.FirstFailure = failure
		}
	}
	r.Trace = hex.EncodeToString(hash.Sum(nil))
	r.PerRun = r.Messages / int64(s.runs)
	r.Shaken, r.Byzantine = float64(shaken)/float64(s.runs), float64(r.Liars)/float64(s.runs)
	r.Rate = float64(r.Messages+s.again) / max(s.cpu, 1e-9)
	return r, nil
}

// maxShrink bounds the runs that --shrink makes.
const maxShrink = 3000

// keep makes a failed run again to have its choices, and writes them.
func (s *simulation) keep(ctx context.Context, x *sim.Result) (*simFailure, error) {
	name := s.replay
	script := sim.Script{Format: sim.ScriptFormat, Seed: x.Seed, Shows: x.Violation, Options: s.options}
	if name == "" || s.shrink {
		script.Log = nil
		if name = fmt.Sprintf("tagma-sim-%d.json", x.Seed); s.shrink {
			name = fmt.Sprintf("tagma-sim-%d-small.json", x.Seed)
			s.shrunk(ctx, &script)
		} else if script.Choices == nil {
			script.Record = true
			script.Choices = script.Run().Choices
		}
		text, err := json.Marshal(script)
		if err != nil {
			return nil, err
		}
		if err := os.WriteFile(name, append(text, '\n'), 0o644); err != nil {
			return nil, err
		}
	}
	return &simFailure{script.Seed, script.Shows, "tagma sim --replay " + name}, nil
}

// shrunk makes a script smaller that breaks an invariant.
func (s *simulation) shrunk(ctx context.Context, script *sim.Script) {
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

func (a *app) printSim(r *simReport) error {
	if a.format == "json" {
		return writeJSON(a.out, r)
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%d runs, %d violations, trace %s\n", r.Runs, r.Violations, r.Trace)
	fmt.Fprintf(&text, "%d messages per run (minimum %d), %.0f per CPU second; %.0f %% of runs with a view change or a crash, %.0f %% with Byzantine replicas, %d in the codec tier",
		r.PerRun, r.Fewest, r.Rate, 100*r.Shaken, 100*r.Byzantine, r.Codec)
	if len(r.Missed) > 0 && r.Runs >= manyRuns {
		fmt.Fprintf(&text, "\nnever reached: %s", strings.Join(r.Missed, "; "))
	}
	if f := r.FirstFailure; f != nil {
		fmt.Fprintf(&text, "\nseed %d violated %s\nreplay: %s", f.Seed, f.Violation, f.Replay)
	}
	return printLine(a.out, "%s", text.String())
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
		return time.Since(began).Seconds() * float64(min(simWorkers, runtime.NumCPU()))
	}
}
