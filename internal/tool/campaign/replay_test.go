package campaign

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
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

func TestReplayOfAnotherProtocolIsRefused(t *testing.T) {
	c := Campaign{Replay: filepath.Join(t.TempDir(), "run.json")}
	text := fmt.Appendf(nil, `{"format":%d,"seed":7,"protocol":7,"choices":{}}`, sim.ScriptFormat)
	if err := os.WriteFile(c.Replay, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "a run under protocol 7") {
		t.Errorf("the replay ends with %v", err)
	}
}
