package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

func TestRevocationOfSparesReachesTheClusterAndKeepsTheKeyInUse(t *testing.T) {
	a, text := &app{dir: "shop"}, new(listing)
	t.Chdir(t.TempDir())
	if code, _, stderr := tagma(t, "", "init", "--dir", "shop", "--nodes=1"); code != exitDone {
		t.Fatal(stderr)
	}
	own, err := files.ReadKey("shop/client/key.pem")
	if err = errors.Join(err, a.routing.via.Set("0=127.0.0.1:7400")); err != nil {
		t.Fatal(err)
	}
	a.adviseOnSpares(text, map[auth.PublicKey]string{auth.NewSigner(own).Public(): "client:spare", {2}: "web:spare"})
	got := text.String()
	if strings.Count(got, "tagma client revoke") != 1 || !strings.Contains(got, "tagma client revoke web:spare --dir shop --via 0=127.0.0.1:7400") ||
		!strings.Contains(got, "client:spare is the key in shop/client") {
		t.Error(got)
	}
	a.adviseOnSpares(text, map[auth.PublicKey]string{{3}: "-web:spare"})
	if got := text.String(); !strings.Contains(got, "tagma client revoke --dir shop --via 0=127.0.0.1:7400 -- -web:spare") {
		t.Error(got)
	}
}
