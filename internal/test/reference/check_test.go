package reference

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// errorLog keeps the errors of a test, which then does not fail.
type errorLog struct {
	testing.TB
	text string
}

func (l *errorLog) Errorf(format string, args ...any) { l.text += fmt.Sprintf(format, args...) }

func TestCheckFindsAStalePage(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("go.mod", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	defer func(old bool) { *update = old }(*update)
	*update = true
	Check(t, "page.md", "the code", "old\n")

	*update = false
	Check(t, "page.md", "the code", "old\n")
	log := &errorLog{TB: t}
	Check(log, "page.md", "the code", "new\n")
	if want := "the page has \"old\"\nthe code has \"new\""; !strings.Contains(log.text, want) {
		t.Errorf("the errors are %q, want %q", log.text, want)
	}
}
