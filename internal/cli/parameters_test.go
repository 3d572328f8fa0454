package cli

import (
	"strings"
	"testing"
)

func TestRefusedDurationNamesTheUnits(t *testing.T) {
	cmd := new(app).configSetCmd()
	for line, want := range map[string]bool{"login-ttl 7d": true, "evict-after 1h30m": true, "keyspace-quota 7d": false} {
		if err := cmd.Args(cmd, strings.Fields(line)); err == nil || strings.Contains(err.Error(), "ms, s, m or h") != want {
			t.Errorf("%s: %v", line, err)
		}
	}
}
