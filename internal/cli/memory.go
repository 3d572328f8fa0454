package cli

import (
	"cmp"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/internal/base/memory"
)

// paceCollector is needed because a program may run several commands.
var paceCollector sync.Once

// limitMemory parses --memory and derives the Go runtime's soft limit from the budget, unless
// GOMEMLIMIT sets one. It returns the requested size, or 0 for the default.
func limitMemory(flag string) (requested int64, err error) {
	if flag != "" {
		requested, err = memory.Parse(flag)
	}
	budget, tooSmall := memory.Resolve(requested)
	if err = cmp.Or(err, tooSmall); err != nil {
		cause, next, _ := strings.Cut(err.Error(), "; ")
		return 0, usage(next, "--memory: %s", cause)
	}
	if os.Getenv("GOGC") == "" {
		paceCollector.Do(budget.PaceCollector)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(budget.Heap())
	}
	return requested, nil
}
