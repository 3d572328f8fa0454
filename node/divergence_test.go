package node

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/base/release"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
)

// A crash leaves slots that only the log has. A program that executes them differently is refused, and nothing has recorded why.
func TestWaysOnFromALogThatTheProgramCannotRepeat(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.startMachine(appender{}, 0, 1, 2, 3)
	c.wantResult("a", "a")
	c.checkpointed(0)
	c.dirs[0] = c.crashCopy(0)
	_, err := Start(Options{Dir: c.dirs[0], Machine: appender{"!"}})
	if !errors.Is(err, ErrWrongMachine) || !strings.Contains(err.Error(), "in the release that wrote the log") || !strings.Contains(err.Error(), "tagma upgrade --machine") {
		t.Fatalf("a changed program starts with %v", err)
	}
	if _, err := Recover(appender{"!"}, c.dirs[:1], NewCluster{DryRun: true, Rehearsal: true, StateOf: []int{0}}); !errors.Is(err, ErrWrongMachine) {
		t.Fatalf("a chosen state may contradict a quorum's signatures: %v", err)
	}
	c.startMachine(appender{}, 0)
	c.stop(1)
	c.wantResult("b", "ab")
}

func TestMetricShowsThatStatesDiffer(t *testing.T) {
	t.Parallel()
	c, address := newCluster(t, 4), testport.Address(t)
	n, err := Start(Options{Dir: c.dirs[0], Machine: appender{"!"}, Metrics: address})
	c.check(err)
	t.Cleanup(func() { n.Stop(); <-n.done })
	c.startMachine(appender{"?"}, 1)
	c.startMachine(appender{}, 2, 3)
	awaitSamples(t, address, `tagma_states_differ{group="0"} 0`)
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	app := c.app("default")
	writing.Go(func() { _, _ = app.Do(ctx, []byte("a")) }) // whether enough results match does not matter
	defer writing.Wait()
	defer cancel()
	awaitSamples(t, address, `tagma_states_differ{group="0"} 1`, `tagma_ready{group="0"} 0`)
}

func TestCustomProgramsBuildNamesItsExecutable(t *testing.T) {
	stock := release.Running()
	if got := buildOf(kv.Machine{}); got != stock.String() {
		t.Errorf("the key-value store's build is %q", got)
	}
	if got := buildOf(appender{}); !strings.HasSuffix(got, "exe-"+executableDigest()[:12]) { // a test binary has no commit
		t.Errorf("a custom machine's build is %q", got)
	}
}
