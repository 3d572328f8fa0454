package testbed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// Tagma runs a client command against the cluster and returns its standard output.
func (c *Cluster) Tagma(ctx context.Context, stdin io.Reader, args ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, c.Binary, append(args, "--dir", c.Dir)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &stdout, &stderr
	inject.Own(cmd)
	err := c.Admin.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", LastLine(stderr.String()), err)
	}
	return stdout.Bytes(), err
}

// Query runs a command of tagma and decodes its JSON output.
func Query[T any](ctx context.Context, c *Cluster, args ...string) (answer T, err error) {
	out, exit := c.Tagma(ctx, nil, append(args, "-w", "json")...) // status prints a report and fails
	if err := json.Unmarshal(out, &answer); err != nil {
		return answer, errors.Join(exit, err)
	}
	return answer, nil
}

// Placement is a group as tagma keyspace describe and tagma group ls print it.
type Placement struct {
	Group int
	Nodes []int
}

// Layout is what tagma group ls prints.
type Layout struct{ Groups []Placement }

// Move takes a keyspace to a random other group, and waits until it has arrived.
func (c *Cluster) Move(ctx context.Context, keyspace string, logf func(string, ...any)) error {
	from, noHome := Query[Placement](ctx, c, "keyspace", "describe", keyspace)
	l, err := Query[Layout](ctx, c, "group", "ls")
	others := slices.DeleteFunc(l.Groups, func(g Placement) bool { return g.Group == from.Group })
	if err = errors.Join(noHome, err); err != nil || len(others) == 0 {
		return cmp.Or(err, errors.New("there is no other group"))
	}
	to := others[rand.IntN(len(others))]
	logf("%s moves from group %d %v to group %d %v", keyspace, from.Group, from.Nodes, to.Group, to.Nodes)
	if _, err := c.Tagma(ctx, nil, "keyspace", "move", keyspace, fmt.Sprint(to.Group), "--wait"); err != nil {
		return err
	}
	logf("%s has moved", keyspace)
	return nil
}

// RecoveryTime is how long a cluster may take to become healthy after its last fault.
const RecoveryTime = time.Minute

// AwaitHealth returns what is still wrong after RecoveryTime.
func (c *Cluster) AwaitHealth(ctx context.Context, liar int) error {
	ctx, cancel := context.WithTimeout(ctx, RecoveryTime)
	defer cancel()
	wrong := errors.New("tagma status did not finish")
	for wrong != nil && async.Sleep(ctx, time.Second) {
		status, err := Query[struct{ Groups []health.Group }](ctx, c, "status")
		if err == nil {
			wrong = Unhealthy(status.Groups, liar)
		} else if ctx.Err() == nil {
			wrong = err
		}
	}
	return errors.Join(wrong, c.Running())
}

// Unhealthy names the replicas that are not ok, except for the liar's.
func Unhealthy(groups []health.Group, liar int) (err error) {
	if len(groups) == 0 {
		return errors.New("tagma status lists no group")
	}
	for _, g := range groups {
		if len(g.Replicas) == 0 {
			err = errors.Join(err, fmt.Errorf("group %d has no known replica", g.Group))
		}
		for _, r := range g.Replicas {
			if r.ID != liar && r.Verdict != "ok" {
				err = errors.Join(err, fmt.Errorf("node %d in group %d is %s (%s)", r.ID, g.Group, r.Verdict, r.Reason))
			}
		}
	}
	return err
}
