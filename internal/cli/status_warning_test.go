package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestStatusDoesNotContradictItsWarning(t *testing.T) {
	up := health.Group{State: health.GroupHealthy, Replicas: []health.Replica{{Verdict: health.OK}}}
	down := health.Group{State: health.GroupNoQuorum, Replicas: []health.Replica{{Verdict: health.Down, Absent: true}}}
	for _, c := range []struct {
		first, second string
		group         health.Group
		want          string
		surveys       int
	}{
		{"", "", up, "", 1},
		{admin.WarningNoAnswer, "", down, admin.WarningNoAnswer, 1},
		{admin.WarningNoQuorum, "", down, admin.WarningNoQuorum, 1},
		{admin.WarningNoQuorum, "", health.Group{Group: 1, State: health.GroupHealthy}, admin.WarningNoQuorum, 1},
		{admin.WarningNoAnswer, "", up, "", 2},
		{admin.WarningNoQuorum, "", up, "", 2},
		{admin.WarningNoAnswer, admin.WarningNoAnswer, up, "the nodes have not confirmed", 2},
	} {
		surveys := 0
		_, got, err := surveyInStep(clusterView{warning: c.first}, func() (clusterView, error) { return clusterView{warning: c.second}, nil },
			func(clusterView) (statusReport, error) {
				surveys++
				return statusReport{Groups: []health.Group{c.group}}, nil
			})
		if err != nil || !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") || surveys != c.surveys {
			t.Errorf("%+v: warning %q after %d surveys: %v", c, got, surveys, err)
		}
	}
}
