//go:build unix

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestStatusWaitEnds(t *testing.T) {
	with := func(verdict string) statusOutcome {
		g := health.Group{State: health.GroupDegraded, Advice: "act", Replicas: []health.Replica{{ID: 2, Verdict: verdict}}}
		return statusOutcome{report: statusReport{Settled: true, Groups: []health.Group{g}}}
	}
	healthy, down, denied := statusOutcome{report: statusReport{Healthy: true}}, with(health.Down), statusOutcome{err: client.ErrDenied}
	const needsOperator = "stopped waiting, because only an operator can end this: "
	for name, c := range map[string]struct {
		outcomes         []statusOutcome // each survey takes a second, and the last outcome repeats
		limit, interrupt time.Duration
		told             []string
		took             time.Duration
		healthy          bool
		err              error
	}{
		"healthy at once": {outcomes: []statusOutcome{healthy}, took: time.Second, healthy: true},
		"each change once": {outcomes: []statusOutcome{denied, down, down, with(health.Repairing), healthy}, took: 8750 * time.Millisecond, healthy: true,
			told: []string{"waiting: the nodes refuse this key", "waiting: node 2 is down", "waiting: node 2 is repairing"}},
		"limit": {outcomes: []statusOutcome{down}, limit: time.Minute, took: time.Minute,
			told: []string{"waiting: node 2 is down", "still waiting; act", "stopped waiting after 1m0s"}},
		"limit within a survey": {outcomes: []statusOutcome{down, healthy}, limit: 2 * time.Second, took: 2 * time.Second,
			told: []string{"waiting: node 2 is down", "stopped waiting after 2s"}},
		"liar": {outcomes: []statusOutcome{with(health.Lying)}, took: 16750 * time.Millisecond,
			told: []string{"waiting: node 2 is lying", needsOperator + "node 2 is lying"}},
		"refused key": {outcomes: []statusOutcome{denied}, took: 16750 * time.Millisecond, err: client.ErrDenied,
			told: []string{"waiting: the nodes refuse this key", needsOperator + "the nodes refuse this key"}},
		"other error": {outcomes: []statusOutcome{{err: errBad}}, took: time.Second, err: errBad},
		"interrupted": {outcomes: []statusOutcome{down}, interrupt: 5 * time.Second, took: 5 * time.Second, err: context.Canceled,
			told: []string{"waiting: node 2 is down"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.interrupt > 0 {
				time.AfterFunc(c.interrupt, cancel)
			}
			var told []string
			surveys, began := 0, time.Now()
			got := statusWait{limit: c.limit, tell: func(line string) { told = append(told, line) }, survey: func(ctx context.Context) statusOutcome {
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
				surveys++
				return c.outcomes[min(surveys, len(c.outcomes))-1]
			}}.run(ctx)
			if took := time.Since(began); took != c.took || got.report.Healthy != c.healthy || !errors.Is(got.err, c.err) || !slices.Equal(told, c.told) {
				t.Errorf("%s: after %v, healthy %t, error %v, told %q", name, took, got.report.Healthy, got.err, told)
			}
		})
	}
}

// A liar may be caught in one survey, and only be slow or down in the next.
func TestStatusWaitEndsBesideAChangingVerdict(t *testing.T) {
	for _, other := range []string{health.Slow, health.Down, health.Repairing} {
		synctest.Test(t, func(t *testing.T) {
			surveys, last := 0, ""
			statusWait{limit: 2 * time.Minute, tell: func(line string) { last = line }, survey: func(context.Context) statusOutcome {
				surveys++
				g := health.Group{State: health.GroupDegraded, Replicas: []health.Replica{{ID: 2, Verdict: []string{health.Lying, other}[surveys%2]}}}
				return statusOutcome{report: statusReport{Settled: true, Groups: []health.Group{g}}}
			}}.run(t.Context())
			if !strings.Contains(last, "only an operator can end this") {
				t.Errorf("lying and %s in turn: the wait ends with %q", other, last)
			}
		})
	}
}

func TestStatusWaitsForNodesThatDoNotListen(t *testing.T) {
	t.Parallel()
	c := startDemo(t)
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	brief := []string{"TAGMA_TIMEOUT=300ms", "TAGMA_WAIT=true"}
	if a := c.runWith(brief, "", "status"); a.code != exitBad || strings.Contains(a.errors, "waiting") {
		t.Errorf("the variable of other commands has made status wait: %+v", a)
	}
	a := c.runWith(brief, "", "status", "--wait", "--timeout", "1s", "-w", "json")
	if a.code != exitBad || !json.Valid([]byte(a.out)) || !strings.HasSuffix(a.errors, `{"progress":"stopped waiting after 1s"}`+"\n") {
		t.Errorf("with a limit: %+v", a)
	}
	wait := c.cli().Env("TAGMA_TIMEOUT=1s").Command("status", "--wait")
	var out strings.Builder
	wait.Stdout, wait.Stderr = &out, nil
	progress, err := wait.StderrPipe()
	if err = errors.Join(err, wait.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = wait.Process.Kill() }) // it has usually exited
	if _, err := progress.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	c.start()
	if err := wait.Wait(); err != nil || strings.Count(out.String(), "group 0: ") != 1 || !strings.Contains(out.String(), "group 0: healthy") {
		t.Errorf("%v: %s", err, &out)
	}
}

func TestStatusWaitReturnsOnceALiarHasNoSeat(t *testing.T) {
	t.Parallel()
	c := startDemo(t, "--byzantine", "2=lie", "--spare")
	a := c.run("", "status", "--wait", "--timeout", "2m")
	if a.code != exitBad || !strings.Contains(a.errors, "only an operator") || !strings.Contains(a.out, "it has no replica left") {
		t.Errorf("%+v", a)
	}
}
