package governance

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

func TestOnlyNewKeysBesideKeptOnesAreSpares(t *testing.T) {
	key := func(i int) auth.PublicKey { return directorytest.Signer(i).Public() }
	for _, c := range []struct {
		names            string
		revoked, earlier int // positions, or -1
		want             map[auth.PublicKey]string
	}{
		{"a web a web", -1, -1, map[auth.PublicKey]string{key(0): "a:spare", key(1): "web:spare"}},
		{"web web web", -1, 1, map[auth.PublicKey]string{key(0): "web:spare"}}, // after a second restore
		{"a web a web", 0, -1, map[auth.PublicKey]string{key(1): "web:spare"}},
		{"a web a web", 2, -1, map[auth.PublicKey]string{key(1): "web:spare"}}, // the application has taken its spare
		{"a web", -1, -1, nil},
		{"a a web web", -1, -1, nil},
		{"a web web", -1, -1, nil},
		{"web web", -1, 0, nil},
		{"a a:spare a a:spare", 1, -1, nil},
	} {
		var listed []directory.Client
		for i, name := range strings.Fields(c.names) {
			listed = append(listed, directory.Client{Key: key(i), Name: name})
		}
		now := slices.DeleteFunc(slices.Clone(listed), func(x directory.Client) bool { return c.revoked >= 0 && x.Key == key(c.revoked) })
		wasKept := func(k auth.PublicKey) bool { return c.earlier >= 0 && k == key(c.earlier) }
		if got := sparesAmong(listed, now, wasKept); !maps.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestTwoKeysOfTheOnlyClientNeedTheOldGenesis(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "shop")
	old, err := founding.Plan("shop", false, []string{"a"})
	if err == nil {
		err = founding.Create(dir, old)
	}
	if err != nil {
		t.Fatal(err)
	}
	g, spare := *old, directorytest.Signer(1).Public()
	g.Clients = []string{spare.String(), old.Clients[0]}
	g.Identities = map[string]files.GenesisIdentity{g.Clients[0]: {Name: "web"}, g.Clients[1]: {Name: "web"}}
	g.Recover(old.ID(), message.Checkpoint{Seq: 1})
	f, err := files.Founding(&g)
	if err != nil {
		t.Fatal(err)
	}
	if got := Spares(&g, &f.Policy, admin.Keys{Dir: dir}); len(got) != 1 || got[spare] != "web:spare" {
		t.Errorf("with the old genesis: %v", got)
	}
	if got := Spares(&g, &f.Policy, admin.Keys{Dir: t.TempDir()}); got != nil {
		t.Errorf("without it, both keys may be kept ones, but the spares are %v", got)
	}
}
