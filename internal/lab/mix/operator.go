package mix

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

const (
	killed    = -1 // in place of an exit code
	exitUsage = 2
	exitBad   = 4
)

// result is how a command has ended.
type result struct {
	args           []string
	code           int
	outcome        model.Outcome // of all attempts together
	stdout, stderr string
}

func (r result) text() string { return strings.TrimSpace(r.stdout + r.stderr) }

func (r result) err() error {
	if r.code == 0 {
		return nil
	}
	return fmt.Errorf("`tagma %s` exits with %d: %s", strings.Join(r.args, " "), r.code, testbed.LastLine(r.text()))
}

// next returns the next step that a failed command has printed.
func (r result) next() string {
	var failure struct{ Next string }
	_ = json.Unmarshal([]byte(testbed.LastLine(r.stderr)), &failure) // a killed command prints none
	return failure.Next
}

func outcomeOf(code int) model.Outcome {
	switch code {
	case 0:
		return model.Done
	case 1, exitUsage:
		return model.NotDone
	}
	return model.Unknown
}

var (
	printedCommand = regexp.MustCompile("(?:^|`)tagma ([^`#;]+)")
	unusable       = regexp.MustCompile(`(^| )[A-Z][A-Z:-]+\b|^(start|demo|init|gateway|console)\b`)
)

// printedStep returns the arguments of the first command in some advice, unless it has a placeholder
// or would start a server.
func printedStep(advice string) []string {
	match := printedCommand.FindStringSubmatch(advice)
	if match == nil || unusable.MatchString(match[1]) {
		return nil
	}
	return strings.Fields(strings.ReplaceAll(match[1], "'", "")) // no name of a run has a space
}

// onlyLooks reports whether a step changes nothing. During a fault, such a step can take a minute.
func onlyLooks(step []string) bool {
	return step[0] == "status" || step[0] == "doctor" || step[0] == "events"
}

// program returns a command of the binary that sees none of the user's TAGMA variables, which could
// point it to another cluster.
func (r *run) program(args ...string) *exec.Cmd {
	cmd := exec.Command(r.Binary, args...)
	cmd.Dir, cmd.Args[0] = r.Dir, "tagma" // under that name, the queue's program prints the same steps
	inject.Own(cmd)
	cmd.Env = r.environment()
	return cmd
}

func (r *run) environment() []string {
	return []string{"GOMAXPROCS=1", "TMPDIR=" + r.Dir, "XDG_STATE_HOME=" + r.path("state"), "GOTRACEBACK=crash"} // the last keeps /proc/PID/fd readable
}

// within runs a command once, and kills it after a time.
func (t *turn) within(ctx context.Context, limit time.Duration, args ...string) result {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := t.program(args...)
	if len(args) > 1 && args[0] == "user" && args[1] == "login" {
		cmd.Stdin = strings.NewReader(apps.Password + "\n")
	}
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Env = append(cmd.Env, "TAGMA_DIR="+t.site.dir, "TAGMA_WRITE_OUT=json", "TAGMA_TIMEOUT="+cmp.Or(t.timeout, callTimeout).String())
	cmd.Env = append(cmd.Env, sshagent.SocketVariable+"="+agentSocket)
	cmd.Env = append(cmd.Env, locals3.Environment(t.bucket.URL, t.path("home"))...)
	t.log.Printf("%s: $ tagma %s", t.name, strings.Join(args, " "))
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return result{args: args, code: 1, outcome: model.NotDone, stderr: err.Error()}
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })() // it may have ended already
	_ = cmd.Wait()                                                    // the exit code says the same
	code := cmd.ProcessState.ExitCode()
	if code != killed {
		t.durations.set(t.name+args[0], time.Since(began))
	}
	r := result{args, code, outcomeOf(code), stdout.String(), stderr.String()}
	t.log.Printf("%s: exit %d: %.4000s %s", t.name, code, strings.ReplaceAll(r.stdout, "\n", " "), strings.TrimSpace(r.stderr))
	if crash := crashLine.FindString(r.stderr); crash != "" {
		t.note(t.name, model.Outcomes.Violated("the command %v has crashed: %s", args, crash))
	}
	return r
}

// tagma runs a command until it ends, or the operator loses patience.
func (t *turn) tagma(ctx context.Context, args ...string) result {
	return t.within(ctx, time.Duration(t.Patience), args...)
}

// query returns a command's output, unless it warns that this may be out of date.
func query[T any](ctx context.Context, t *turn, args ...string) (answer T, _ error) {
	r := t.tagma(ctx, args...)
	if r.code == 0 && r.stderr != "" {
		return answer, errors.New(r.stderr)
	}
	err := json.Unmarshal([]byte(r.stdout), &answer)
	return answer, cmp.Or(r.err(), err)
}

// durations has the time that each kind of command has last taken.
type durations struct {
	mu   sync.Mutex
	last map[string]time.Duration
}

func (d *durations) set(kind string, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last = map[string]time.Duration{}
	}
	d.last[kind] = took
}

// draw returns a time at which such a command is likely to be running.
func (d *durations) draw(kind string, random *rand.Rand) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if took, ok := d.last[kind]; ok { // often of a dry run, which ends earlier
		return time.Duration(2 * random.Float64() * float64(took))
	}
	return time.Duration(float64(10*time.Millisecond) * math.Pow(200, random.Float64())) // up to 2 s
}

// interrupts decides whether the operator kills the next command.
func (t *turn) interrupts() bool {
	return t.interruptible && (t.random.IntN(3) == 0 || t.missing(entryInterrupt, t.name))
}

// interrupt runs a command, and kills it at a random point unless it has ended by then.
func (t *turn) interrupt(ctx context.Context, args ...string) result {
	return t.within(ctx, t.durations.draw(t.name+args[0], t.random), args...)
}

// operate runs a command that changes something, as a naive operator does. That operator repeats it
// after an unknown outcome, and runs the step that an error names. After killing a command, the
// operator may also walk away.
func (t *turn) operate(ctx context.Context, args ...string) (r result) {
	defer t.start()()
	if t.interrupts() {
		r = t.interrupt(ctx, args...)
		if r.code == killed && ctx.Err() == nil {
			t.overlapped(entryInterrupt, t.name)
			if t.random.IntN(2) == 0 {
				return r
			}
		}
	} else {
		r = t.tagma(ctx, args...)
	}
	for range operators + 1 { // concurrent commands outdate each other's proposals
		if r.outcome != model.NotDone || !strings.Contains(r.stderr, "the proposal is outdated") || !async.Sleep(ctx, rand.N(time.Second)) {
			break
		}
		if out := flagValue(args, "--out"); out != "" && strings.Contains(r.next(), "delete "+out) {
			_ = os.RemoveAll(t.path(out)) // or the command fails
		}
		r = t.tagma(ctx, args...)
	}
	if r.outcome == model.Unknown && async.Sleep(ctx, 200*time.Millisecond) {
		r = t.tagma(ctx, args...)
		if r.outcome == model.NotDone { // perhaps because the first attempt has done it
			r.outcome = model.Unknown
		}
	}
	// A recovery is left to repair, which tells the model what the operator accepts.
	if step := printedStep(r.next()); step != nil && step[0] != entryRecover && !onlyLooks(step) && !strings.HasPrefix(r.next(), "see ") {
		t.tagma(ctx, step...)
	}
	return r
}

// change runs a command that gives a fact a value, and compares its outcome with what observe then finds.
func (t *turn) change(ctx context.Context, fact, value string, observe func() (string, error), args ...string) error {
	if !t.site.facts.Has(fact) {
		before, err := observe()
		if err != nil {
			return err
		}
		t.site.facts.Write(fact, before)(model.Done)
	}
	end := t.site.facts.Write(fact, value)
	r := t.operate(ctx, args...)
	end(r.outcome)
	called := model.Now()
	found, err := observe()
	if err != nil {
		return err
	}
	if t.site.facts.Check(fact, found, model.Since(called)) != nil {
		return model.Outcomes.Violated("%s is %q after the command %v has exited with %d", fact, found, args, r.code)
	}
	return r.err()
}

// mayBe reports whether a fact can have a value, so that there may be something to undo.
func (t *turn) mayBe(fact, value string) bool {
	return t.site.facts.Check(fact, value, model.Since(model.Now())) == nil
}

// present is the value of a fact that says only whether something exists.
const present = "present"

func presence(found bool) string {
	if found {
		return present
	}
	return ""
}
