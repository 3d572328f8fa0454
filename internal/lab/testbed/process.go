package testbed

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
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// Node is one node, over all its incarnations.
type Node struct {
	cluster *Cluster
	ID      int
	Address string // as registered
	Dir     string
	Binary  string       // that it runs in place of the cluster's, if not empty
	Flags   []string     // further flags of tagma start
	Host    *netns.Host  // nil: this machine
	Web     *http.Client // reaches its monitor; nil: http.DefaultClient

	Run     *launch.Process // the present incarnation; nil before the first, and after Stop
	Gone    <-chan struct{} // closed when it has ended
	monitor string          // its address, once known
}

// Start runs the node; under is a command that runs it, such as strace, or nothing.
func (p *Node) Start(under ...string) error {
	c := p.cluster
	args := slices.Concat(under, []string{cmp.Or(p.Binary, c.Binary), "start", p.Dir}, c.Flags, c.addressFlags(p.ID), p.Flags)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = c.WorkDir, c.Env
	inject.Own(cmd)
	log := filepath.Join(p.Dir, "log.txt")
	if c.WorkDir != "" {
		log = filepath.Join(c.WorkDir, fmt.Sprintf("%s-node-%d.log", filepath.Base(c.Dir), p.ID))
	}
	run, err := launch.Start(cmd, log, p.Host.Start)
	if err != nil {
		return err
	}
	p.Run, p.Gone, p.monitor = run, run.Done(), ""
	return nil
}

// Up reports whether the node has a process that has not exited.
func (p *Node) Up() bool { return p.Run != nil && !p.Run.Exited() }

// Pid is the node's own process, which may be a child of what was started.
func (p *Node) Pid() int {
	text, err := os.ReadFile(filepath.Join(p.Dir, "pid"))
	if pid, bad := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && bad == nil && pid != p.Run.Pid() {
		if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)); err == nil && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", p.Run.Pid())) {
			return pid
		}
	}
	return p.Run.Pid()
}

// Ended reports whether the present incarnation has exited.
func (p *Node) Ended() bool { return p.Run != nil && p.Run.Exited() }

// Log is what the present incarnation has written.
func (p *Node) Log() string {
	if p.Run == nil {
		return ""
	}
	return p.Run.Log()
}

// Phases are what a replica can be in the middle of when a fault hits it.
type Phases struct{ ViewChange, Transfer, Flush bool }

// Within tells from its log what the present incarnation is, or was at its end, in
// the middle of.
func (p *Node) Within() (in Phases) {
	for line := range strings.Lines(p.Log()) {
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

// State is what a node says at /debug/state.
type State struct {
	View     uint64 `json:"view"`
	Active   bool   `json:"active"`
	Primary  int    `json:"primary"`
	Stable   uint64 `json:"stable"`
	Executed uint64 `json:"executed"`
	State    string `json:"state"`
	Accused  []int  `json:"accused"`
	LogBytes int64  `json:"log_bytes"`
}

// State asks the node for its state.
func (p *Node) State(ctx context.Context) (s State, err error) {
	err = p.Ask(ctx, "/debug/state", func(r io.Reader) error { return json.NewDecoder(r).Decode(&s) })
	return s, err
}

var votesSent = regexp.MustCompile(`^tagma_frames_sent_total.*kind="(pre-prepare|prepare|commit)"`)

// Votes counts the votes that the present incarnation has sent to others.
func (p *Node) Votes(ctx context.Context) (float64, error) { return p.Metric(ctx, votesSent) }

// Metric sums the matching series of the present incarnation.
func (p *Node) Metric(ctx context.Context, series *regexp.Regexp) (sum float64, err error) {
	err = p.Ask(ctx, "/metrics", func(r io.Reader) error {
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

// Ask reads a page of the node's monitor that is there at once.
func (p *Node) Ask(ctx context.Context, page string, read func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return p.Read(ctx, page, read)
}

// Read reads a page of the node's monitor, for as long as ctx allows.
func (p *Node) Read(ctx context.Context, page string, read func(io.Reader) error) error {
	if p.monitor == "" {
		const mark = " msg=monitoring address=" // anew whenever the node starts again within its process
		text := p.Log()
		at := strings.LastIndex(text, mark)
		if line, _, whole := strings.Cut(text[max(at, 0):], "\n"); at >= 0 && whole {
			p.monitor = strings.TrimPrefix(line, mark)
		} else {
			return fmt.Errorf("node %d does not say yet where its monitor is", p.ID)
		}
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.monitor+page, nil)
	if err != nil {
		return err
	}
	r, err := cmp.Or(p.Web, http.DefaultClient).Do(q)
	if err != nil {
		p.monitor = ""
		return err
	}
	defer r.Body.Close()
	if r.StatusCode != http.StatusOK {
		return fmt.Errorf("node %d, %s: %s", p.ID, page, r.Status)
	}
	return read(r.Body)
}
