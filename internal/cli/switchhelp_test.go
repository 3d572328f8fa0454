package cli

import (
	"strings"
	"testing"
)

func TestHelpShowsSwitchesWithoutAValue(t *testing.T) {
	_, help, _ := tagma(t, "", "adopt", "--help")
	if !strings.Contains(help, "--dry-run ") || !strings.Contains(help, "--help ") || strings.Contains(help, "true|false") {
		t.Errorf("the help is:\n%s", help)
	}
}
