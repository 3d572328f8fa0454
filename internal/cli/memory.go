package cli

import (
	"cmp"
	"os"
	"runtime/debug"
	"strings"

	"github.com/tagma-db/tagma/internal/base/memory"
)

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
		debug.SetGCPercent(50) // the heap is mostly pointer-free, so collecting often is cheap
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(budget.Heap())
	}
	return requested, nil
}
