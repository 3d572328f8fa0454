package founding

import (
	"regexp"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestOrganisationAdvice(t *testing.T) {
	for _, c := range []struct {
		organisations []string // of each node; the first four form the group
		want          string
	}{
		{[]string{"", "", "", ""}, `^$`},
		{[]string{"a", "b", "c", "a"}, `^WARNING: organisation "a" .*\nnote: .* needs four of them, and five to expel one\n$`},
		{[]string{"a", "b", "c", "d"}, `^note: .* needs a fifth\n$`},
		{[]string{"a", "b", "c", "d", "e"}, `^$`},
	} {
		f := &directory.Founding{Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}}}}
		for _, name := range c.organisations {
			f.Nodes = append(f.Nodes, directory.Identity{Organisation: name})
		}
		if got := organisationAdvice(f); !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%q: %q", c.organisations, got)
		}
	}
}
