package mix

import "testing"

func TestCancellationIsJudgedByTheNewestMoveWithItsID(t *testing.T) {
	const finished, cancelled = "Move 2 started\nMove 2 finished\n", "Move 2 started\nMove 2 was cancelled\n"
	for name, c := range map[string]struct{ id, earlier, want string }{
		"finished before a restore": {"2", finished, cancelled},
		"finished after a restore":  {"2", cancelled, finished},
		"followed by other moves":   {"2", "", finished + "Move 3 started\nMove 21 started\n"},
		"its start has expired":     {"2", "", "Move 2 finished\n"},
		"a later ID ends alike":     {"2", "", finished + "Move 12 started\n"},
		"another ID":                {"3", finished, "Move 3 started\n"},
	} {
		if got := sinceMoveStarted(c.earlier+c.want, c.id); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
