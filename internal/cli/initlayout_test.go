package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestInitExplainsItsLayout(t *testing.T) {
	const note = "nodes form one group, so each stores all data"
	for _, x := range []struct {
		flags, text string
		want        bool
	}{
		{"--nodes 16", "NOTE: all 16 " + note, true},
		{"--nodes 8", "create it with --group-size", true},
		{"--nodes 7", note, false},
		{"--nodes 8 --group-size 4", note, false},
		{"--group-size 4 --node a --node b --node c --node d --node a:7410", "/var/lib/tagma-7410/node && sudo systemctl enable --now tagma-node@7410`", true},
		{"--node a --node b --node c --node d", "tagma-node@", false},
	} {
		code, stdout, stderr := tagma(t, "", append([]string{"init", "--dir", filepath.Join(t.TempDir(), "shop")}, strings.Fields(x.flags)...)...)
		if code != exitDone || strings.Contains(stdout+stderr, x.text) != x.want {
			t.Errorf("init %s: exit %d: %s%s", x.flags, code, stdout, stderr)
		}
	}
}
