package twophase

import "testing"

// An allowance is replicated state, so all releases must forget links in the same second.
func TestLinksLapseOnlyIfTheClocksAreSetBackFarEnough(t *testing.T) {
	const links, reach = 3, (Window + overdueAfter) / 1000 * 1000
	for now, want := range map[int64]int{start - reach: MaxLinks - links, start - reach - 1000: MaxLinks} {
		var a Allowance
		a.count(ID{Deadline: start}, links)
		if a.Advance(now); a.Free() != want {
			t.Errorf("%d ms before the deadline, %d links are free, want %d", start-now, a.Free(), want)
		}
	}
}
