package advice

import (
	"errors"
	"fmt"
	"testing"
)

func TestSplit(t *testing.T) {
	refused, plain := Refuse("next", "cause"), errors.New("disk")
	for _, c := range []struct {
		err         error
		cause, next string
	}{
		{plain, "disk", ""},
		{refused, "cause", "next"},
		{fmt.Errorf("node 2: %w", refused), "node 2: cause", "next"},
		{errors.Join(refused, plain), "cause", "next"},
		{Wrap(refused, "resume", "stopped"), "stopped", "resume"},
		{Wrap(Usage("next", "cause"), "resume", "stopped"), "cause", "next"},
	} {
		if cause, next := Split(c.err); cause != c.cause || next != c.next {
			t.Errorf("%q: %q and %q, want %q and %q", c.err, cause, next, c.cause, c.next)
		}
	}
}
