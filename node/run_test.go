package node

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestCopyDoesNotEvictTheOriginal(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) { g.Renewal = true })
	c.start(0, 1, 2, 3)
	a := c.app("default")
	c.write(a, "k", "before")
	c.settled(2, 0, 1, 3) // only a directory that has been used names its machine
	old := c.crashCopy(2)
	c.start(2)
	c.write(a, "k", "after")
	elsewhere := testport.Address(t)
	c.wantRefusal(Options{Dir: old, Addresses: map[int]string{2: elsewhere}}, ErrDuplicate)
	c.check(os.RemoveAll(filepath.Join(old, dirLog)))
	c.wantRefusal(Options{Dir: old, Listen: elsewhere}, ErrDuplicate)
	if err := Join(t.Context(), Options{Dir: old}); err == nil {
		t.Error("a copy without a log has rotated the key")
	}
	c.stop(3)
	c.write(a, "k", "with the original's vote")
	if epoch := a.ControlPlane().Members().Epoch; epoch != 0 {
		t.Errorf("the members changed: epoch %d", epoch)
	}
}

// onLogLine calls a function with each line of a log.
type onLogLine func(line string)

func (f onLogLine) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

// No node is at its registered address, as behind port forwarding.
func TestRunRotatesItsKeyOnlyWhileAllAnswer(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel() // it mostly waits for timeouts
	c := newCluster(t, 4, func(g *client.Genesis) {
		g.Renewal, g.Created = true, time.Now().Add(-3*time.Hour).Format(time.RFC3339)
	})
	addresses := map[int]string{}
	for id := range c.dirs {
		addresses[id] = testport.Address(t)
	}
	for id := range 3 {
		n, err := Start(Options{Dir: c.dirs[id], Addresses: addresses})
		c.check(err)
		c.nodes[id] = n
		t.Cleanup(func() { c.stop(id) })
	}
	ctx, stop := context.WithTimeout(t.Context(), hangTimeout)
	defer stop()
	frozen, thaw := context.WithCancel(ctx)
	defer thaw()
	c.nodes[2].turn.Lock() // it stays connected, and answers nothing
	context.AfterFunc(frozen, c.nodes[2].turn.Unlock)
	starts := 0
	log := onLogLine(func(line string) {
		switch {
		case strings.Contains(line, "postponed") && strings.Contains(line, "node 2 does not answer"):
			thaw()
		case strings.Contains(line, "requesting key rotation") && frozen.Err() == nil:
			t.Error("the key is rotated while another node is frozen")
		case strings.Contains(line, "msg=running"):
			if starts++; starts == 2 {
				stop()
			}
		}
	})
	rotations := 0
	c.check(Run(ctx, Options{Dir: c.dirs[3], Addresses: addresses, Renew: time.Hour, Renewed: func() { rotations++ }, Log: slog.New(slog.NewTextHandler(log, nil))}))
	if rotations != 1 || starts != 2 {
		t.Errorf("%d rotations and %d starts, want 1 and 2", rotations, starts)
	}
	for id := range 3 {
		if r, _ := c.standing(id); len(r.Held) > 0 {
			t.Errorf("node %d accuses: %+v", id, r.Held)
		}
	}
}
