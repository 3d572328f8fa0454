package isolate

import (
	"fmt"
	"runtime"
	"strings"
)

// PanicStack describes the calls that have led to the panic that a deferred function is recovering,
// the innermost first. It ends before the first function whose name begins with boundary.
func PanicStack(boundary string) string {
	callers := make([]uintptr, 64)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	var lines []string
	for inside, more := false, true; more; {
		var f runtime.Frame
		switch f, more = frames.Next(); {
		case f.Function == "runtime.gopanic":
			inside, lines = true, nil // a panic that is raised again has the first one below it
		case inside && strings.HasPrefix(f.Function, boundary):
			more = false
		case inside && !strings.HasPrefix(f.Function, "runtime."):
			lines = append(lines, fmt.Sprintf("    %s\n        %s:%d", f.Function, f.File, f.Line))
		}
	}
	return strings.Join(lines, "\n")
}
