package restore_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/restore"
)

func TestRestoreThatBeganWithLoginsCanBeFinished(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	t.Run("in protocol 3", func(t *testing.T) { finishWithLogins(t, false) })
	t.Run("after an upgrade", func(t *testing.T) { finishWithLogins(t, true) })
}

func finishWithLogins(t *testing.T, upgrade bool) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	g := testcluster.Genesis(1)
	g.Protocol = protocol.V3
	c := testcluster.Start(t, g, node.Options{})
	ctx, x := t.Context(), testcluster.Connect(t, c.Options).Keyspace("shop")
	password, err := client.NewSecret(ctx, "secret")
	must(err)
	for _, op := range []kv.Op{kv.Put{Key: []byte("k"), Value: make([]byte, 300<<10)}, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: password},
		kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable}} {
		_, err = x.Execute(ctx, op)
		must(err)
	}
	_, err = x.Login(ctx, kv.Root, "secret")
	must(err)
	operator, saved := client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: 5 * time.Minute}, filepath.Join(t.TempDir(), "backup")
	_, err = node.BackupCluster(ctx, operator, saved, nil)
	must(err)
	must(restore.BeginWithLogins(ctx, operator, saved, t.TempDir(), "shop"))
	if upgrade {
		conn := testcluster.Admin(t, operator)
		c.Submit(conn, &directory.Upgrade{Upgrade: datadir.ThisBuild(protocol.Newest)})
		testcluster.Until(t, "the upgrade", func() bool {
			s, err := conn.Directory(ctx)
			return err == nil && s.Protocol() == protocol.Newest
		})
	}

	r, err := restore.Run(ctx, operator, restore.KeyspaceRestore{Backup: saved, Keyspace: "shop"})
	if must(err); !r.Resumed || !strings.Contains(r.Rights, "the backup's logins") {
		t.Errorf("the restore does not continue with a warning: %+v", r)
	}
	if _, found, err := x.As(kv.Root).Get(ctx, []byte("k")); !found {
		t.Errorf("the key is missing: %v", err)
	}
}
