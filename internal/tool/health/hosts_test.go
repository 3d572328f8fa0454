package health

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// on gives each node the host with its letter.
func (r *Report) on(hosts string) *Report {
	for id, host := range hosts {
		r.Nodes[id].Address = fmt.Sprintf("%c:%d", host, 7400+id)
	}
	r.Groups[0].Protocol = protocol.Newest
	return r
}

func TestSummaryCountsAHostAsOneEvent(t *testing.T) {
	for name, c := range map[string]struct {
		r       *Report
		healthy bool
		summary string
	}{
		"one host":         {zoned(4, "zzzz").on("aaaa"), true, `^$`},
		"one node on each": {zoned(4, "zzzz").on("abcd").set(Down, 0), false, `^node 0 is down$`},
		"spread":           {zoned(4, "zzzzz").on("abcda"), true, `^host outage: survived.*\nhost compromise: survived`},
		"two on one": {zoned(4, "zzzz").on("aAbc"), true,
			`^host outage: NOT SURVIVED; the loss of host "a" would stop the cluster\nhost compromise: not survived; .* host "a" could`},
		"a host is down": {zoned(7, "zzzzzzz").on("aabbccd").set(Down, 2, 3), false, `^host "b" is down \(nodes 2 and 3\)\nhost outage: NOT`},
		"with its zone":  {zoned(7, "xxyyzzw").on("aabbccd").set(Down, 2, 3), false, `^zone "y" is down \(nodes 2 and 3\)\nzone outage`},
		"a host is evicted": {zoned(4, "zzzzzz").on("abcadd").seatless(directory.Evicted, 4, 5), false,
			`^host "d" is down \(nodes 4 and 5\)\nhost outage: NOT SURVIVED; the loss of host "a" would`},
		"a spare host is evicted": {zoned(4, "zzzzzz").on("abcdee").seatless(directory.Evicted, 4, 5), true, `\nhost outage: survived; .* one more host`},
	} {
		c.r.summarize()
		if got := strings.Join(c.r.Summary, "\n"); !regexp.MustCompile(c.summary).MatchString(got) || c.r.Healthy != c.healthy {
			t.Errorf("%s: healthy %t, with the summary\n%s", name, c.r.Healthy, got)
		}
	}
}
