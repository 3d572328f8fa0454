package apierr

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestMessages(t *testing.T) {
	for want, err := range map[string]error{
		"ResourceNotFoundException: table 7":                                   New(NotFound, "table %d", 7),
		"ValidationException: 100%":                                            Invalid("%s", "100%"),
		"ValidationException: One or more parameter values were invalid: of a": InvalidValue("of %s", "a"),
	} {
		if err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}

func TestLongMessageEndsAtACharacter(t *testing.T) {
	if got := New(Validation, "%s", strings.Repeat("€", maxMessage+1)).Message; got != strings.Repeat("€", maxMessage) {
		t.Errorf("the message has %d bytes", len(got))
	}
}

func TestIs(t *testing.T) {
	wrapped := fmt.Errorf("put: %w", Invalid("a"))
	if !Is(wrapped, Validation) || Is(wrapped, NotFound) || Is(errors.New("a"), Validation) || Is(nil, Validation) {
		t.Error("Is must match exactly the errors that wrap one with the code")
	}
}
