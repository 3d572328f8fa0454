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
			kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.V8, Logins: machine.LoginPolicy{TTLMillis: ttl, Generation: 1}, Op: op.Encode()})
		}
		kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.V8, Op: kv.LoginChallenge{}.Encode()}) // which no restore keeps either
		if plain, kept := count(withoutLogins("", rows)), count(readAccess("", rows).onto(rows)); plain != headAndUser || kept != headAndUser+keptLogins {
			t.Errorf("with a TTL of %d ms, a restore writes %d rows, and %d with --keep-access", ttl, plain, kept)
		}
	}
}

func TestNoRestoreKeepsALoginWithASecret(t *testing.T) {
	root, rows := directorytest.Signer(7), storage.NewMemRows()
	execute := func(op kv.Op) kv.AccessReply {
		result, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Protocol: protocol.Newest, Op: op.Encode()}))
		if err != nil || result.Code != kv.CodeOK {
			t.Fatalf("%T: %v, %v", op, result.Code, err)
		}
		return result.Reply.(kv.AccessReply)
	}
	execute(kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: root.Public()}})
	execute(kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root})
	execute(kv.Access{Do: kv.AccessEnable})
	before := hashAccess(rows)
	login := kv.SingleUseLogin{User: kv.Root, Challenge: execute(kv.LoginChallenge{}).Salt, Hash: kv.HashLogin([16]byte{1})}
	copy(login.Signature[:], root.Sign(login.Statement([32]byte{}, nil, [32]byte{})))
	execute(login)
	if hashAccess(rows) != before {
		t.Error("a login cancels a restore")
	}
	for _, restored := range []rowSource{withoutLogins("", rows), readAccess("", rows).onto(rows)} {
		for key := range restored {
			if key[0] == tagLogin || key[0] == tagRules && key[1] != rulesUser {
				t.Errorf("a restore writes the row %x", key)
			}
		}
	}
}
