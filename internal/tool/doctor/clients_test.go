package doctor

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestEveryLimitOfClientsIsExplained(t *testing.T) {
	for limit := range control.NumberOfLimits {
		if new(examination).clientLimits()[limit.String()].fix == "" {
			t.Errorf("the limit %q has no finding", limit)
		}
	}
}

func TestLimitsOfClientsAreNamed(t *testing.T) {
	full := control.Admission{Connections: 100, MaxConnections: 100, Reached: []string{control.ConnectionLimit, control.ConnectionLimit}}
	e := &examination{Facts: Facts{Status: health.Report{Clients: map[int]control.Admission{
		0: full,
		1: {Connections: 90, MaxConnections: 100, Waiting: 7, Reached: []string{"novel"}},
		2: {Connections: 91, MaxConnections: 100},
		3: full,
	}}}}
	got := e.clients() + "\n"
	for _, f := range e.findings {
		got += string(f.Severity) + ": " + f.Text + "\n"
	}
	const want = `^the busiest node has 100 of 100 connections, and at most 7 wait at a node
note: node 2 has 91 connections, and its memory budget is sized for 100
problem: nodes \[0 3\] have refused or closed connections .*
note: nodes \[1\] have reached a limit that this build does not know \(limit "novel"\)
$`
	if !regexp.MustCompile(want).MatchString(got) {
		t.Error(got)
	}
}

// Every bulk load reaches this limit, so it must not fail the examination.
func TestSlowedWritersAreOnlyNoted(t *testing.T) {
	slowed := control.Admission{Connections: 1, MaxConnections: 100, Reached: []string{"write_rate"}}
	e := &examination{Facts: Facts{Status: health.Report{Clients: map[int]control.Admission{0: slowed, 2: slowed}}}}
	e.clients()
	if len(e.findings) != 1 || e.findings[0].Severity != Note || !strings.HasPrefix(e.findings[0].Text, "nodes [0 2] have slowed down writers") {
		t.Errorf("the findings are %+v", e.findings)
	}
}
