package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// violation is something that must never happen. The cluster's folder is kept.
type violation struct {
	what string
	dir  string
}

func (v *violation) Error() string { return v.what + "; all of it is in " + v.dir }

// cluster is a demo cluster, each node a process of its own. One goroutine drives it.
type cluster struct {
	binary  string // tagma
	dir     string
	genesis *client.Genesis
	nodes   []*process // by id
	links   inject.Links
	disk    *inject.Disk // nil unless the setup asks for one
	admin   *netns.Host  // where commands run; nil: this machine
}

// initCluster runs tagma init for nodes at these addresses.
func initCluster(ctx context.Context, binary, dir string, addresses, flags []string) (*cluster, error) {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s exists, or cannot be seen: %v; name a new folder", dir, err)
	}
	err := launch.Init(ctx, binary, dir, addresses, append([]string{"--demo"}, flags...)...)
	if _, ran := errors.AsType[*exec.ExitError](err); ran {
		return nil, errors.New(lastLine(err.Error()))
	} else if err != nil {
		return nil, fmt.Errorf("%w; build it with `make build`, or name it with --tagma", err)
	}
	c := &cluster{binary: binary, dir: dir}
	if c.genesis, err = client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile)); err != nil {
		return nil, err
	}
	for id := range addresses {
		c.nodes = append(c.nodes, &process{id: id, folder: launch.NodeDir(dir, id)})
	}
	return c, nil
}

// addProxies puts a proxy on every link, on the host of the node that connects.
func (c *cluster) addProxies() (err error) {
	c.links = inject.Links{}
	for id, p := range c.nodes {
		err = cmp.Or(err, c.links.Add(id, p.host, c.addresses()))
	}
	return err
}

// addresses are those of the genesis, by id.
func (c *cluster) addresses() (list []string) {
	for _, member := range c.genesis.Nodes {
		list = append(list, member.Address)
	}
	return list
}

// start runs nodes; under is a command that runs them, such as strace, or nothing.
func (c *cluster) start(ids []int, under ...string) error {
	for _, id := range ids {
		args := append(under[:len(under):len(under)], c.binary, "start", c.nodes[id].folder, "--monitor", "127.0.0.1:0")
		args = append(args, inject.AddressFlags(c.links.Addresses(id))...)
		if err := c.nodes[id].start(append(args, c.nodes[id].flags...)); err != nil {
			return fmt.Errorf("starting node %d: %w", id, err)
		}
	}
	return nil
}

// all are the ids of all nodes.
func (c *cluster) all() (ids []int) {
	for id := range c.nodes {
		ids = append(ids, id)
	}
	return ids
}

// close ends all that runs.
func (c *cluster) close() {
	c.kill(c.all()...)
	c.links.Close()
}

// running is a violation if a node has ended.
func (c *cluster) running() error {
	for _, p := range c.nodes {
		if p.ended() {
			return &violation{fmt.Sprintf("node %d ended by itself: %s", p.id, lastLine(p.log())), c.dir}
		}
	}
	return nil
}

// patience is how long a replica may take to vote again before that counts as a bug.
const patience = 3 * time.Minute

// votes waits until each of the nodes has caught up with where the group stood and
// has sent votes since. It is a violation if one ends or takes longer than patience.
func (c *cluster) votes(ctx context.Context, ids []int) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var mark uint64
	for _, p := range c.nodes {
		if s, err := p.state(ctx); err == nil {
			mark = max(mark, s.Executed)
		}
	}
	for _, id := range ids {
		p, before := c.nodes[id], -1.0
		for {
			if p.ended() {
				return &violation{fmt.Sprintf("node %d ended by itself: %s", id, lastLine(p.log())), c.dir}
			}
			s, err := p.state(ctx)
			if err == nil && s.State == "" && s.Active && s.Executed >= mark {
				sent, err := p.votes(ctx)
				if err == nil && before >= 0 && sent > before {
					break
				}
				if err == nil && before < 0 {
					before = sent
				}
			}
			if sleep(ctx, 5*time.Millisecond) {
				continue
			}
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return &violation{fmt.Sprintf("node %d does not vote again within %s: %+v, %v", id, patience, s, err), c.dir}
			}
			return ctx.Err()
		}
	}
	return nil
}

// primary is the replica that most think is primary, -1 if none says so.
func (c *cluster) primary(ctx context.Context) int {
	votes, best := make([]int, len(c.nodes)), -1
	for _, p := range c.nodes {
		if s, err := p.state(ctx); err == nil && s.Active {
			votes[s.Primary]++
			if best < 0 || votes[s.Primary] > votes[best] {
				best = s.Primary
			}
		}
	}
	return best
}

// accused is a violation if a node accuses another: all are correct.
func (c *cluster) accused(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, p := range c.nodes {
		s, err := p.state(ctx)
		for ; err != nil; s, err = p.state(ctx) {
			if !sleep(ctx, 50*time.Millisecond) {
				return &violation{fmt.Sprintf("node %d does not answer: %v", p.id, err), c.dir}
			}
		}
		if len(s.Accused) > 0 {
			return &violation{fmt.Sprintf("node %d accuses replicas %v, and all are correct", p.id, s.Accused), c.dir}
		}
	}
	return nil
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
