package model

import "testing"

func TestRevisionsFollowRealTime(t *testing.T) {
	var r Revisions
	for i, c := range []struct {
		check           func(known, revision int64) error
		known, revision int64
		valid           bool
	}{
		{r.CheckWrite, 0, 5, true},
		{r.CheckWrite, 0, 3, true}, // concurrent with the first
		{r.CheckWrite, 0, 5, false},
		{r.CheckRead, 5, 4, false},
		{r.CheckRead, 5, 7, true},
		{r.CheckWrite, 7, 7, false},
	} {
		if err := c.check(c.known, c.revision); (err == nil) != c.valid {
			t.Errorf("answer %d: %v", i, err)
		}
	}
	if r.Newest() != 7 {
		t.Errorf("the newest revision is %d", r.Newest())
	}
}
