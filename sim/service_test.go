package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// journal is a service that keeps its last operations, and does one thing wrong.
type journal struct {
	wrong string
	calls int
}

// Execute implements machine.Machine.
func (j *journal) Execute(rows machine.Rows, call machine.Call) []byte {
	value, _ := rows.Get([]byte("journal"))
	value = append(value[:len(value):len(value)], call.Op...)
	value = value[max(0, len(value)-100):]
	j.calls++
	switch j.wrong {
	case "memory in the result":
		return fmt.Appendf(nil, "%d", j.calls)
	case "memory in the rows":
		rows.Set([]byte("calls"), fmt.Appendf(nil, "%d", j.calls))
	}
	rows.Set([]byte("journal"), value)
	return value
}

// failures is a Test that keeps what it is told.
type failures []string

// Helper implements Test.
func (f *failures) Helper() {}

// Errorf implements Test.
func (f *failures) Errorf(format string, args ...any) { *f = append(*f, fmt.Sprintf(format, args...)) }

// Check passes a service that is right, and says what a wrong one breaks.
func TestCheck(t *testing.T) {
	testenv.FullTier(t)
	letter := func(c *Chooser) []byte { return []byte{byte('a' + c.Choose(3))} }
	for wrong, want := range map[string]string{"": "", "memory in the result": "has two results", "memory in the rows": `The first row that differs is "calls"`} {
		var f failures
		Check(&f, func() machine.Machine { return &journal{wrong: wrong} }, letter)
		if want == "" && len(f) > 0 || want != "" && (len(f) != 1 || !strings.Contains(f[0], want)) {
			t.Errorf("%q: %q, want %q", wrong, f, want)
		}
	}
}
