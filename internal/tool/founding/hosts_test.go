package founding

import (
	"fmt"
	"strings"
	"testing"
)

func TestHostAdvice(t *testing.T) {
	for _, c := range []struct {
		hosts string // a letter for each node
		size  int
		want  string
	}{
		{"aaaa", 0, ""},
		{"abcd", 0, ""},
		{"abcdabcd", 4, ""},
		{"aaaabbbbccccdddd", 0, ""},
		{"aabbccdd", 4, `host "a" has 2 of the 4 replicas of group 0, which tolerates 1 faulty. The cluster spreads`},
		{"aabbccdd", 4, "list one node of each host first"},
		{"abcabc", 4, "only if there are 4"},
		{"aaaabcd", 0, "the same number of nodes"},
	} {
		var members []string
		for id, host := range c.hosts {
			members = append(members, fmt.Sprintf("%c:%d", host, DefaultPort+id))
		}
		g, err := Plan("shop", false, members)
		if err != nil {
			t.Fatal(err)
		}
		if err := (&Options{Operators: 1, GroupSize: c.size}).Apply(g); err != nil {
			t.Fatal(err)
		}
		if got := HostAdvice(g); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("hosts %s with --group-size %d: got %q, want %q", c.hosts, c.size, got, c.want)
		}
	}
}
