package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const (
	minStatusPause = 250 * time.Millisecond
	maxStatusPause = 3 * time.Second

	// stallTime is how long a fault must last before status --wait gives advice on it, or leaves
	// it to an operator. The nodes need a moment to convict a liar, or to learn of a new key.
	stallTime = 15 * time.Second
)

// statusOutcome is the result of one run of status.
type statusOutcome struct {
	report  statusReport
	text    *listing
	warning string
	err     error
}

// statusWait repeats status until the cluster is healthy.
type statusWait struct {
	survey func(context.Context) statusOutcome
	tell   func(string)
	limit  time.Duration // of the whole wait; 0: none
}

// waitLimit returns the --timeout of the command line, or 0 if that has none. Each request then
// gets the timeout that it has without the flag, or else one node that is down would use up the limit.
func (a *app) waitLimit(cmd *cobra.Command, in invocation) (limit time.Duration) {
	if in.typed["timeout"] == nil {
		return 0
	}
	request, err := time.ParseDuration(os.Getenv(variablesOf(cmd, "timeout")[0]))
	if err != nil {
		request = client.DefaultTimeout
	}
	limit, a.timeout = a.timeout, min(a.timeout, request)
	return limit
}

// tellWait prints a line about the wait in the format of standard error.
func (a *app) tellWait(text string) {
	if a.format == "json" {
		_ = writeJSON(a.err, map[string]string{"progress": a.fitAdvice(text)}) // there is nowhere to report a failure
	}
	a.notice("%s", text)
}

// run returns the last complete outcome. The first survey always completes, so that there is one.
func (w statusWait) run(ctx context.Context) statusOutcome {
	waiting, stop := context.WithCancel(ctx) // a deadline would replace the timeout of each request
	defer stop()
	if w.limit > 0 {
		defer time.AfterFunc(w.limit, stop).Stop()
	}
	var (
		fault   health.Pending
		stalled time.Duration // in all, so that a verdict that keeps changing does not start it again
		advice  string        // the last that was given
		pause   time.Duration
	)
	for last, began, seen := w.survey(ctx), time.Now(), time.Now(); ; {
		p, waits := last.pending()
		if !waits {
			return last
		}
		if fault.Outlook == health.Stalled {
			stalled += time.Since(seen)
		}
		changed := p.What != fault.What
		fault, seen = p, time.Now()
		if p.Outlook == health.Final || p.Outlook == health.Stalled && stalled >= stallTime {
			w.tell("stopped waiting, because only an operator can end this: " + p.What)
			return last
		}
		if changed {
			w.tell("waiting: " + p.What)
		}
		if time.Since(began) >= stallTime && p.Advice != "" && p.Advice != advice {
			w.tell("still waiting; " + p.Advice)
			advice = p.Advice
		}
		pause = flow.Backoff(pause, minStatusPause, maxStatusPause)
		next, complete := w.surveyAfter(waiting, pause)
		if err := admin.Interrupted(ctx); err != nil {
			return statusOutcome{err: err}
		} else if !complete {
			w.tell(fmt.Sprintf("stopped waiting after %v", w.limit))
			return last
		}
		last = next
	}
}

func (w statusWait) surveyAfter(ctx context.Context, pause time.Duration) (o statusOutcome, complete bool) {
	select {
	case <-time.After(pause):
		o = w.survey(ctx)
	case <-ctx.Done():
	}
	return o, ctx.Err() == nil
}

// pending returns what there is to wait for, if anything.
func (o statusOutcome) pending() (_ health.Pending, waits bool) {
	switch {
	case errors.Is(o.err, client.ErrDenied):
		return health.Pending{What: "the nodes refuse this key", Outlook: health.Stalled}, true
	case o.err != nil, o.report.Healthy:
		return health.Pending{}, false
	}
	return o.report.Pending(), true
}
