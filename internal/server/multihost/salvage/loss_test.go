package salvage

import "testing"

func TestCoverageIsCompleteOnlyWithoutAnyGap(t *testing.T) {
	for c, want := range map[Coverage]bool{
		{Members: 4, Intact: 2, Known: 9, Executed: 9}:                 true,
		{Members: 7, Intact: 3, Known: 8, Executed: 9}:                 true,
		{Members: 4, Intact: 1, Known: 9, Executed: 9}:                 false,
		{Members: 7, Intact: 2, Known: 9, Executed: 9}:                 false,
		{Members: 4, Intact: 4, Known: 9, Executed: 8}:                 false,
		{Members: 4, Intact: 4, Known: 9, Executed: 9, Outdated: true}: false,
	} {
		if c.Complete() != want {
			t.Errorf("%+v: want complete to be %t", c, want)
		}
	}
}
