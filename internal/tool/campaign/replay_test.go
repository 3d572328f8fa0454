package campaign

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/sim"
)

func FuzzReplay(f *testing.F) {
	f.Add(fmt.Appendf(nil, `{"format":%d,"seed":7,"faults":["crash"],"periods":[1]}`, sim.ScriptFormat))
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Text, text, func(b []byte) { _, _ = decodeReplay(b) })
		if script, err := decodeReplay(text); err == nil && script.Format != sim.ScriptFormat {
			t.Errorf("format %d is accepted", script.Format)
		}
	})
}
