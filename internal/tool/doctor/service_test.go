package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestFixesSuitTheWayInWhichNodesRun(t *testing.T) {
	for name, c := range map[string]struct {
		edit         func(*Facts)
		start, renew string
	}{
		"on their own hosts": {func(*Facts) {}, "=> sudo systemctl start tagma-node  #", `=> sudoedit /etc/tagma/node.yaml  # set the line "renew: 168h"`},
		"on this machine": {func(f *Facts) {
			for i := range f.Status.Nodes {
				f.Status.Nodes[i].Address = "127.0.0.1:1"
			}
		}, "=> tagma start NODE-DIR  #", "=> tagma start NODE-DIR --renew 168h  #"},
		"with their own program": {func(f *Facts) {
			for _, v := range f.Vitals {
				v.CustomMachine = true
			}
		}, "=> tagma start NODE-DIR  #", "=> tagma start NODE-DIR --renew 168h  #"},
	} {
		f := zonedFacts(4, "abcd")
		f.Renewal, f.Time = true, f.Time.Add(100*24*time.Hour)
		f.stop(health.GroupDegraded, 3)
		c.edit(&f)
		if got := problems(Diagnose(f, DefaultLimits(), "")); !strings.Contains(got, c.start) || !strings.Contains(got, c.renew) {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}
