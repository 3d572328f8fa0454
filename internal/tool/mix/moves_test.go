package mix

import "testing"

func TestCancellationIsJudgedByTheNewestMoveWithItsID(t *testing.T) {
	const finished, cancelled = "Move 2 started\nMove 2 finished\n", "Move 2 started\nMove 2 was cancelled\n"
	for name, c := range map[string]struct{ earlier, want string }{
		"finished before a restore": {finished, cancelled},
		"finished after a restore":  {cancelled, finished},
		"followed by other moves":   {"", finished + "Move 3 started\nMove 21 started\n"},
		"its start has expired":     {"", "Move 2 finished\n"},
	} {
		if got := sinceMoveStarted(c.earlier+c.want, "2"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
