package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The files are from a cluster that was founded with one node and resized to four. That node
// then ran its key on an empty directory, and made forged.json.
func TestFounderCannotForgeAReceipt(t *testing.T) {
	t.Parallel()
	file := func(name string) string { return filepath.Join("testdata", "founder", name) }
	alone := filepath.Join(t.TempDir(), "genesis.json") // without the epochs file beside it
	genesis, err := os.ReadFile(file("genesis.json"))
	if err == nil {
		err = os.WriteFile(alone, genesis, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	const weak = "warning: it relies on epoch 0 of group 0, which tolerated no faulty node: 1 of 1 keys"
	for _, x := range []struct{ receipt, genesis, anchor, want string }{
		{"forged.json", alone, "", weak},
		{"forged.json", file("genesis.json"), "", "invalid: it contradicts the known history"},
		{"forged.json", alone, file("anchor.json"), "invalid: it relies on members or an owner from before the trust anchor"},
		{"true.json", file("genesis.json"), "", weak},
		{"true.json", alone, file("anchor.json"), "in epoch 3\nkey \"owner\": 1 found\n\"owner\" = \"alice\""},
	} {
		var out strings.Builder
		err := (&app{out: &out}).verifyReceipt(file(x.receipt), x.genesis, x.anchor, nil)
		if (err == errBad) != strings.HasPrefix(x.want, "invalid") || !strings.Contains(out.String(), x.want) {
			t.Errorf("%+v: %v, %s", x, err, &out)
		}
	}
	if err := os.Mkdir(filepath.Join(filepath.Dir(alone), "epochs"), 0o700); err != nil {
		t.Fatal(err)
	}
	var out, stderr strings.Builder
	if err := (&app{out: &out, err: &stderr}).verifyReceipt(file("true.json"), alone, "", nil); err != nil || !strings.Contains(stderr.String(), "not compared") {
		t.Errorf("with an unreadable history: %v, %s", err, &stderr)
	}
}
