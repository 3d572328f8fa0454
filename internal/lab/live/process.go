package live

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// process is one node, over all its incarnations.
type process struct {
	id     int
	folder string
	flags  []string     // further flags of tagma start
	host   *netns.Host  // nil: this machine
	web    *http.Client // reaches its monitor; nil: http.DefaultClient

	run     *launch.Process // the present incarnation; nil before the first
	gone    <-chan struct{} // closed when it has ended
	monitor string          // its address, once known
}

// start runs the node. Its standard error goes to log.txt in its folder.
func (p *process) start(args []string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2") // they share this computer
	cmd.Env = append(cmd.Env, "GOTRACEBACK=crash") // keeps /proc/PID/fd and /proc/PID/io readable
	inject.Own(cmd)
	run, err := launch.Start(cmd, filepath.Join(p.folder, "log.txt"), p.host.Start)
	if err != nil {
		return err
	}
	p.run, p.gone, p.monitor = run, run.Done(), ""
	return nil
}

// pid is the node's own process, which may be a child of what was started.
func (p *process) pid() int {
	text, err := os.ReadFile(filepath.Join(p.folder, "pid"))
	if pid, bad := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && bad == nil && pid != p.run.Pid() {
		if parent, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil && strings.Contains(string(parent), fmt.Sprintf(") S %d ", p.run.Pid())) {
			return pid
		}
	}
	return p.run.Pid()
}

// strike is kill -9; gone tells when the process has ended.
func (p *process) strike() { kill(p.pid()) }

func (p *process) ended() bool { return p.run != nil && p.run.Exited() }

// log is what the present incarnation has written.
func (p *process) log() string {
	if p.run == nil {
		return ""
	}
	return p.run.Log()
}

// phases are what a replica can be in the middle of when a fault hits it.
type phases struct{ ViewChange, Transfer, Flush bool }

// within tells from its log what the present incarnation is, or was at its end, in
// the middle of.
func (p *process) within() (in phases) {
	for line := range strings.Lines(p.log()) {
		_, line, _ = strings.Cut(line, " msg=")
		switch {
		case strings.HasPrefix(line, "left "):
			in.ViewChange = true
		case strings.HasPrefix(line, "entered "):
			in.ViewChange = false
		case strings.HasPrefix(line, "behind "):
			in.Transfer = true
		case strings.HasPrefix(line, "installed "):
			in.Transfer = false
		case strings.HasPrefix(line, `"flushing the store"`):
			in.Flush = true
		case strings.HasPrefix(line, `"store flushed"`):
			in.Flush = false
		}
	}
	return in
}

// state is what a node says at /debug/state.
type state struct {
	View     uint64 `json:"view"`
	Active   bool   `json:"active"`
	Primary  int    `json:"primary"`
	Stable   uint64 `json:"stable"`
	Executed uint64 `json:"executed"`
	State    string `json:"state"`
	Accused  []int  `json:"accused"`
	LogBytes int64  `json:"log_bytes"`
}

func (p *process) state(ctx context.Context) (s state, err error) {
	err = p.ask(ctx, "/debug/state", func(r io.Reader) error { return json.NewDecoder(r).Decode(&s) })
	return s, err
}

// votes counts the votes that the present incarnation has sent to others.
func (p *process) votes(ctx context.Context) (float64, error) { return p.metric(ctx, votesSent) }

// Series of a node's metrics.
var (
	votesSent    = regexp.MustCompile(`^tagma_frames_sent_total.*kind="(pre-prepare|prepare|commit)"`)
	framesSent   = regexp.MustCompile(`^tagma_frames_sent_total`)
	viewsLeft    = regexp.MustCompile(`^tagma_events_total.*kind="left"`)
	viewTimeouts = regexp.MustCompile(`^tagma_events_total.*kind="left".*timed out`)
)

// metric sums the matching series of the present incarnation.
func (p *process) metric(ctx context.Context, series *regexp.Regexp) (sum float64, err error) {
	err = p.ask(ctx, "/metrics", func(r io.Reader) error {
		lines := bufio.NewScanner(r)
		for lines.Scan() {
			if line := lines.Text(); series.MatchString(line) {
				count, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
				if err != nil {
					return err
				}
				sum += count
			}
		}
		return lines.Err()
	})
	return sum, err
}

// ask reads a page of the node's monitor that is there at once.
func (p *process) ask(ctx context.Context, page string, read func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return p.read(ctx, page, read)
}

func (p *process) read(ctx context.Context, page string, read func(io.Reader) error) error {
	if p.monitor == "" {
		const mark = " msg=monitoring address=" // anew whenever the node starts again within its process
		text := p.log()
		at := strings.LastIndex(text, mark)
		if line, _, whole := strings.Cut(text[max(at, 0):], "\n"); at >= 0 && whole {
			p.monitor = strings.TrimPrefix(line, mark)
		} else {
			return fmt.Errorf("node %d does not say yet where its monitor is", p.id)
		}
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.monitor+page, nil)
	if err != nil {
		return err
	}
	r, err := cmp.Or(p.web, http.DefaultClient).Do(q)
	if err != nil {
		p.monitor = ""
		return err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("node %d, %s: %s", p.id, page, r.Status)
	}
	return read(r.Body)
}

// sleep waits; false if ctx ended before.
func sleep(ctx context.Context, d time.Duration) bool { return launch.Sleep(ctx, d) }
