package restore

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestNoRestoreKeepsALoginThatExpires(t *testing.T) {
	root, login := directorytest.Signer(7), kv.Access{Do: kv.Login, User: kv.Root}
	copy(login.Signature[:], root.Sign(kv.LoginStatement(nil, [32]byte{}, kv.Root)))
	count := func(rows rowSource) (n int) {
		for range rows {
			n++
		}
		return n
	}
	const headAndUser = 2
	for ttl, keptLogins := range map[int64]int{0: 1, 1000: 0} {
		rows := storage.NewMemRows()
		for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: root.Public()}}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}, login} {
			kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Logins: machine.LoginPolicy{TTLMillis: ttl, Generation: 1}, Op: op.Encode()})
		}
		kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: kv.LoginChallenge{}.Encode()}) // which no restore keeps either
		if plain, kept := count(withoutLogins("", rows)), count(readAccess("", rows).onto(rows)); plain != headAndUser || kept != headAndUser+keptLogins {
			t.Errorf("with a TTL of %d ms, a restore writes %d rows, and %d with --keep-access", ttl, plain, kept)
		}
	}
}
