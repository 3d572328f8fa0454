package gateway

import "testing"

func TestLeaderChangesOnlyRise(t *testing.T) {
	var changes viewChanges
	for _, step := range []struct {
		what         string
		group, epoch uint64
		view, want   int64
	}{
		{"the first scrape", 1, 2, 3, 3},
		{"two view changes", 1, 2, 5, 5},
		{"an older report", 1, 2, 4, 5},
		{"the newer one again", 1, 2, 5, 5},
		{"a membership change", 1, 3, 0, 5},
		{"a scrape that was overtaken", 1, 2, 5, 5},
		{"a view change in the new epoch", 1, 3, 1, 6},
		{"a move to a group with a past", 0, 0, 40, 6},
		{"a view change there", 0, 0, 41, 7},
	} {
		if got := changes.observe(step.group, step.epoch, step.view); got != step.want {
			t.Errorf("after %s, the counter is %d, want %d", step.what, got, step.want)
		}
	}
}
