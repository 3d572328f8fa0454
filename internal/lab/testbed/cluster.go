package testbed

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// Cluster is a demo cluster whose nodes are processes. It has no lock: its caller must not let two
// goroutines start or stop the same node.
type Cluster struct {
	Binary  string // tagma
	Dir     string
	Genesis *client.Genesis
	Nodes   []*Node // by id
	Links   inject.Links
	Disk    *inject.Disk // nil unless the setup asks for one
	Admin   *netns.Host  // where commands run; nil: this machine

	Flags []string // of tagma start, for every node
	Env   []string // of the nodes
	// WorkDir, if set, is where the nodes run and write their logs, which then outlive a node's
	// directory. Otherwise each node has a log.txt.
	WorkDir string

	firewalls []firewall // by id; none unless AddFirewalls was called
}

// Init runs tagma init for nodes at these addresses.
func Init(ctx context.Context, binary, dir string, addresses, flags []string) (*Cluster, error) {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s exists, or cannot be seen: %v; name a new folder", dir, err)
	}
	err := launch.Init(ctx, binary, dir, addresses, append([]string{"--demo"}, flags...)...)
	if _, ran := errors.AsType[*exec.ExitError](err); ran {
		return nil, errors.New(LastLine(err.Error()))
	} else if err != nil {
		return nil, fmt.Errorf("%w; build it with `make build`, or name it with --tagma", err)
	}
	return Open(binary, dir)
}

// Open returns the cluster that tagma init, a restore or a recovery has written to dir. It starts no node.
func Open(binary, dir string) (*Cluster, error) {
	genesis, err := client.ReadGenesis(filepath.Join(launch.NodeDir(dir, 0), client.GenesisFile))
	if err != nil {
		return nil, err
	}
	c := &Cluster{Binary: binary, Dir: dir, Genesis: genesis, Links: inject.Links{}, Flags: []string{"--monitor", "127.0.0.1:0"},
		// The nodes share this computer. GOTRACEBACK keeps /proc/PID/fd and /proc/PID/io readable.
		Env: append(os.Environ(), "GOMAXPROCS=2", "GOTRACEBACK=crash")}
	for _, member := range genesis.Nodes {
		c.Add(member.Address)
	}
	return c, nil
}

// Add returns a new node with the next id. The caller registers it with the cluster, and starts it.
func (c *Cluster) Add(address string) *Node {
	id := len(c.Nodes)
	c.Nodes = append(c.Nodes, &Node{cluster: c, ID: id, Dir: launch.NodeDir(c.Dir, id), Address: address})
	return c.Nodes[id]
}

// Start runs nodes; under is a command that runs them, such as strace, or nothing.
func (c *Cluster) Start(ids []int, under ...string) error {
	for _, id := range ids {
		if err := c.Nodes[id].Start(under...); err != nil {
			return fmt.Errorf("starting node %d: %w", id, err)
		}
	}
	return nil
}

// All are the ids of all nodes.
func (c *Cluster) All() (ids []int) {
	for id := range c.Nodes {
		ids = append(ids, id)
	}
	return ids
}

// Close ends all that runs.
func (c *Cluster) Close() {
	c.Kill(c.All()...)
	c.Links.Close()
	c.closeFirewalls()
}

// Running is a violation if a node has ended.
func (c *Cluster) Running() error {
	for _, p := range c.Nodes {
		if p.Ended() {
			return &Violation{fmt.Sprintf("node %d ended by itself: %s", p.ID, LastLine(p.Log())), c.Dir}
		}
	}
	return nil
}

// Patience is how long a replica may take to vote again before that counts as a bug.
const Patience = 3 * time.Minute

// Votes waits until each of the nodes has caught up with where the group stood and
// has sent votes since. It is a violation if one ends or takes longer than patience.
func (c *Cluster) Votes(ctx context.Context, ids []int) error {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	var mark uint64
	for _, p := range c.Nodes {
		if s, err := p.State(ctx); err == nil {
			mark = max(mark, s.Executed)
		}
	}
	for _, id := range ids {
		p, before := c.Nodes[id], -1.0
		for {
			if p.Ended() {
				return &Violation{fmt.Sprintf("node %d ended by itself: %s", id, LastLine(p.Log())), c.Dir}
			}
			s, err := p.State(ctx)
			if err == nil && s.State == "" && s.Active && s.Executed >= mark {
				sent, err := p.Votes(ctx)
				if err == nil && before >= 0 && sent > before {
					break
				}
				if err == nil && before < 0 {
					before = sent
				}
			}
			if async.Sleep(ctx, 5*time.Millisecond) {
				continue
			}
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return &Violation{fmt.Sprintf("node %d does not vote again within %s: %+v, %v", id, Patience, s, err), c.Dir}
			}
			return ctx.Err()
		}
	}
	return nil
}

// Primary is the replica that most think is primary, -1 if none says so.
func (c *Cluster) Primary(ctx context.Context) int {
	votes, best := make([]int, len(c.Nodes)), -1
	for _, p := range c.Nodes {
		if s, err := p.State(ctx); err == nil && s.Active {
			votes[s.Primary]++
			if best < 0 || votes[s.Primary] > votes[best] {
				best = s.Primary
			}
		}
	}
	return best
}

// Accused is a violation if a node accuses another: all are correct.
func (c *Cluster) Accused(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for _, p := range c.Nodes {
		s, err := p.State(waiting)
		for ; err != nil; s, err = p.State(waiting) {
			if !async.Sleep(waiting, 50*time.Millisecond) {
				return c.Blame(ctx, fmt.Errorf("node %d does not answer: %w", p.ID, err))
			}
		}
		if len(s.Accused) > 0 {
			return &Violation{fmt.Sprintf("node %d accuses replicas %v, and all are correct", p.ID, s.Accused), c.Dir}
		}
	}
	return nil
}

// LastLine returns the last line of a text that is not blank.
func LastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// Up starts all nodes and waits until the correct ones are ready and a write commits.
func (c *Cluster) Up(ctx context.Context) error {
	if err := c.Start(c.All()); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	for _, p := range c.Nodes {
		for s, err := p.State(ctx); err != nil || s.State != "" && p.Flags == nil; s, err = p.State(ctx) {
			if ended := slices.IndexFunc(c.Nodes, (*Node).Ended); ended >= 0 { // p may be waiting for it
				return fmt.Errorf("node %d did not start: %s", ended, LastLine(c.Nodes[ended].Log()))
			}
			if !async.Sleep(ctx, 10*time.Millisecond) {
				return fmt.Errorf("node %d did not become ready: %s", p.ID, LastLine(p.Log()))
			}
		}
	}
	_, err := c.Tagma(ctx, nil, "put", "ready", "yes", "--keyspace", "ready", "--timeout", "1m")
	return err
}

// Metric sums the matching series over all nodes.
func (c *Cluster) Metric(ctx context.Context, series *regexp.Regexp) (sum float64, err error) {
	for _, p := range c.Nodes {
		value, failed := p.Metric(ctx, series)
		sum, err = sum+value, errors.Join(err, failed)
	}
	return sum, err
}
