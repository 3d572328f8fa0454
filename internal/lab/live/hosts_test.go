package live

import (
	"context"
	"errors"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/lab/testbed"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// only fails unless there is just one finding and it contains want, or none and want is empty.
func only(t *testing.T, name string, got findings, want string) {
	t.Helper()
	if len(got) != min(1, len(want)) || !strings.Contains(strings.Join(got, ""), want) {
		t.Errorf("%s: found %q, want %q", name, got, want)
	}
}

func TestCellsAreJudged(t *testing.T) {
	for name, x := range map[string]struct {
		change           func(*cell)
		violated, missed string
	}{
		"sound":                     {func(*cell) {}, "", ""},
		"refused under overload":    {func(c *cell) { c.Refused = 900 }, "", ""},
		"sent, and too late":        {func(c *cell) { c.Unknown = 2 }, "", ""},
		"unknown, and never stored": {func(c *cell) { c.Unknown, c.UnknownAbsent = 2, 1 }, "did not fail definitely", ""},
		"refused although it fits":  {func(c *cell) { c.Load, c.Refused = 1, 1 }, "load fits", ""},
		"unknown at the peak":       {func(c *cell) { c.Load, c.Unknown = 0, 1 }, "load fits", ""},
		"a small put failed":        {func(c *cell) { c.Load, c.SmallFailed = 0.8, 1 }, "load fits", ""},
		"view change":               {func(c *cell) { c.ViewChanges = 1 }, "view", ""},
		"memory":                    {func(c *cell) { c.MemoryMiB = 1025 }, "memory", ""},
		"wrong outcome":             {func(c *cell) { c.Wrong = 1 }, "wrong", ""},
		"collapse":                  {func(c *cell) { c.Done, c.OfPeak = 0, 0 }, "no call", "of_peak"},
		"traffic":                   {func(c *cell) { c.Copies = 1.21 }, "", "sent_over_copies"},
		"latency":                   {func(c *cell) { c.SmallP99 = 251 }, "", "small_p99_ms"},
	} {
		c := cell{Mbit: 100, Load: 10, OfPeak: 0.9, Done: 100, MemoryMiB: 1024, Copies: 1.2, SmallP99: 250}
		x.change(&c)
		c.judge()
		only(t, name, c.Violated, x.violated)
		only(t, name, c.Missed, x.missed)
	}
}

func TestAuditComparesOutcomesWithTheStore(t *testing.T) {
	var right, wrong audit
	for told, present := range map[model.Outcome]bool{model.Done: true, model.Unknown: true, model.NotDone: false} {
		right.note(told, present)
		wrong.note(told, !present)
	}
	if right != (audit{}) || wrong != (audit{1, 1, 1}) {
		t.Errorf("%+v and %+v", right, wrong)
	}
}

func TestPacingFitsTheTimeout(t *testing.T) {
	for _, mbit := range []int{10, 100, 1000} {
		for _, value := range []int{128, 65536, maxValue} {
			callers, timeout := pacing(mbit, value, 1)
			if seconds := float64(callers*value*replicas) / bytesPerSecond(mbit); callers < 2 || seconds > timeout.Seconds()*0.51 {
				t.Errorf("%d Mbit/s, %d bytes: %d callers need %.1f s of %v", mbit, value, callers, seconds, timeout)
			}
		}
	}
	if _, timeout := pacing(100, maxValue, 1); timeout != client.DefaultTimeout {
		t.Errorf("%v where the default timeout suffices", timeout)
	}
}

func TestCopiesAreJudged(t *testing.T) {
	for name, x := range map[string]struct {
		under            condition
		unfinished       error
		beside           tally
		violated, missed string
	}{
		"sound":      {condition{mbit: 20}, nil, tally{Done: 9, P99Millis: 900}, "", ""},
		"unfinished": {condition{mbit: 20}, io.EOF, tally{Done: 9}, "did not finish", ""},
		"failed":     {condition{busy: true}, nil, tally{Done: 9, Refused: 1}, "failed", ""},
		"unserved":   {condition{busy: true}, nil, tally{}, "no other keyspace", ""},
		"latency":    {condition{mbit: 100}, nil, tally{Done: 9, P99Millis: 251}, "", "small_p99_ms"},
		"idle link":  {condition{mbit: 100, idle: true}, nil, tally{}, "", "link_share"},
	} {
		r := copyRow{LinkShare: 0.49}
		r.judge(x.under, x.unfinished, x.beside)
		only(t, name, r.Violated, x.violated)
		only(t, name, r.Missed, x.missed)
	}
}

func TestSoakIsJudged(t *testing.T) {
	status := func(verdicts ...string) error {
		var g health.Group
		for id, verdict := range verdicts {
			g.Replicas = append(g.Replicas, health.Replica{ID: id, Verdict: verdict})
		}
		return testbed.Unhealthy([]health.Group{g}, 0)
	}
	for name, x := range map[string]struct {
		found  checkedReport
		moves  int
		health error
		want   string
	}{
		"sound":        {checkedReport{Acknowledged: 1, Histories: 1}, 1, status("lying", "ok"), ""},
		"accused":      {checkedReport{Acknowledged: 1, Histories: 1}, 1, status("ok", "lying"), "node 1"},
		"no replicas":  {checkedReport{Acknowledged: 1, Histories: 1}, 1, status(), "no known replica"},
		"gap":          {checkedReport{Acknowledged: 1, Histories: 1, Violation: "a gap"}, 1, nil, "a gap"},
		"undecided":    {checkedReport{Acknowledged: 1, Histories: 1, Undecided: 1}, 1, nil, "not decided"},
		"nothing done": {checkedReport{Histories: 1}, 1, nil, "no write"},
		"no history":   {checkedReport{Acknowledged: 1}, 1, nil, "no history"},
		"never moved":  {checkedReport{Acknowledged: 1, Histories: 1}, 0, nil, "no move"},
	} {
		r := soakRow{Moves: x.moves}
		r.judge(x.found, x.health)
		only(t, name, r.Violated, x.want)
	}
}

func TestMirrorFindsGaps(t *testing.T) {
	put := func(revision, version int64) client.Revision {
		return client.Revision{Number: revision, Events: []kv.Event{{KV: kv.KV{Key: []byte("k"), Mod: revision, Version: version}}}}
	}
	del := func(revision int64) client.Revision {
		return client.Revision{Number: revision, Events: []kv.Event{{Deleted: true, KV: kv.KV{Key: []byte("k")}}}}
	}
	for name, x := range map[string]struct {
		revisions []client.Revision
		whole     bool
	}{
		"whole":             {[]client.Revision{put(1, 1), put(2, 2), del(3), put(4, 1)}, true},
		"missing revision":  {[]client.Revision{put(1, 1), put(3, 2)}, false},
		"repeated revision": {[]client.Revision{put(1, 1), put(1, 2)}, false},
		"missing put":       {[]client.Revision{put(1, 1), put(2, 3)}, false},
		"missing delete":    {[]client.Revision{put(1, 1), put(2, 1)}, false},
		"delete of nothing": {[]client.Revision{del(1)}, false},
	} {
		m := &mirror{keys: model.Mirror{}}
		var err error
		for _, r := range x.revisions {
			err = errors.Join(err, m.apply(r))
		}
		if (err == nil) != x.whole {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestHostsRefuseBadFlags(t *testing.T) {
	for args, want := range map[string]string{
		"overload -w table":                       "simple or json",
		"overload --cpus -1":                      "--cpus",
		"overload --rates 100,0":                  "--rates",
		"overload --values 2000000":               "--values",
		"overload --loads NaN":                    "--loads",
		"overload --clients 0":                    "--clients",
		"copies --conditions cold":                "unknown condition",
		"copies --copies restore":                 "unknown copy",
		"copies --conditions idle --copies drain": "select nothing",
		"copies --fast-mbit 0":                    "--fast-mbit",
		"copies --mib 0":                          "--mib",
		"soak --nodes 4":                          "--nodes",
		"soak --time 5s":                          "--time",
	} {
		cmd := hostsCmd()
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		cmd.SetArgs(strings.Fields(args))
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestRowsPrintInBothFormats(t *testing.T) {
	row := struct {
		Rate   figure   `json:"rate"`
		Share  figure   `json:"share"`
		Missed findings `json:"missed"`
	}{1.0 / 3, figure(math.Inf(1)), findings{"a", "b"}}
	for format, want := range map[string]string{"simple": "rate=0.33 share=null missed=[a,b]\n", "json": `{"rate":0.33,"share":null,"missed":["a","b"]}` + "\n"} {
		var out strings.Builder
		if err := printRow(&hosts{format: format, out: &out}, row); err != nil || out.String() != want {
			t.Errorf("%s: %q, %v", format, &out, err)
		}
	}
}

// A cluster that serves 100 puts in its first second and then nothing has not kept 100 a second.
func TestRateCountsTheTimeAfterACollapse(t *testing.T) {
	w := &putter{puts: &puts{Callers: 1, Count: 1, Time: 10 * time.Second}, outcomes: []model.Outcome{model.Done}, tally: tally{Done: 100, Seconds: 1}}
	if got := w.run(t.Context(), nil); got.rate() != 10 {
		t.Errorf("%.0f puts a second", got.rate())
	}
}

func TestViewThatOneNodeLeftEarlierHidesNoViewChange(t *testing.T) {
	if got := viewChanges([]int{0, 0, 0, 1}, []int{1, 1, 1, 1}); got != 1 {
		t.Errorf("%d view changes", got)
	}
}

func TestWatchThatFailsAtItsLastRevisionIsReported(t *testing.T) {
	for cause, sound := range map[error]bool{context.Canceled: true, errors.New("a watch went from revision 7 to 7"): false} {
		w := &watcher{stop: func() {}, ended: make(chan struct{}), err: cause}
		w.revision.Store(7)
		close(w.ended)
		if err := w.endAt(t.Context(), 7); (err == nil) != sound {
			t.Errorf("after %q: %v", cause, err)
		}
	}
}
