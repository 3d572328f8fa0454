package health

import (
	"strings"
	"testing"
)

func TestAdviceOnANodeThatStartsDuringTheSurvey(t *testing.T) {
	for reason, want := range map[string]string{"connect: connection refused": "a node may just have started", "i/o timeout": "some nodes run"} {
		g := Group{State: GroupDegraded, Replicas: []Replica{{Verdict: OK}, unreached(1, reason)}}
		g.allowForVantage([]int{1}, nil)
		if got := adviseOnVantage(g); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s", reason, got)
		}
	}
}
