package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/tool/health"
)

func result(f Facts, name string) Check {
	checks := Diagnose(f, DefaultLimits(), "").Checks
	return checks[slices.IndexFunc(checks, func(c Check) bool { return c.Name == name })]
}

func TestDegradedGroupsAreNotOK(t *testing.T) {
	f := healthyFacts()
	g := &f.Status.Groups[0]
	if g.Healthy = true; result(f, "replicas").Result != OK {
		t.Errorf("healthy: %+v", result(f, "replicas"))
	}
	g.Healthy, g.State, g.Replicas[3].Verdict = false, health.GroupDegraded, health.Down
	f.Status.Nodes[3].Eviction = &health.Eviction{At: f.Time.Add(time.Minute)}
	if c := result(f, "replicas"); c.Result != Note || !strings.Contains(c.Findings[0].Text, "group 0 can lose 0 more") {
		t.Errorf("degraded: %+v", c)
	}
	if c := result(f, "reachability"); !strings.HasSuffix(c.Findings[0].Text, "eviction in 1m0s") {
		t.Errorf("degraded: %+v", c)
	}
}

func TestAgreedTime(t *testing.T) {
	for _, c := range []struct {
		agreed, clocks time.Duration // ahead of this host
		want           Severity
	}{{-time.Hour, 0, OK}, {time.Second, 0, OK}, {30 * time.Minute, 0, Problem}, {time.Hour, time.Hour, OK}, {0, -time.Hour, Problem}} {
		f := healthyFacts()
		f.TimesRead, f.AgreedTimes = f.Time, []health.AgreedTime{{Group: 0, Time: f.Time.Add(-2 * time.Hour)}, {Group: 3, Time: f.Time.Add(c.agreed)}}
		for _, v := range f.Vitals {
			v.ClockMillis += c.clocks.Milliseconds()
		}
		f.Vitals[1].ClockMillis = 0 // one liar changes nothing
		got := result(f, "agreed time")
		if got.Result != c.want || c.want == Problem && !strings.Contains(got.Findings[0].Text, "group 3 is "+(c.agreed-c.clocks).String()+" ahead") {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
