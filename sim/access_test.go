package sim

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// users are known by their keys; the first is root.
var (
	users    = []string{kv.Root, "ann", "bob"}
	userKeys = []auth.PublicKey{userKey(1), userKey(2), userKey(3)}
)

func userKey(seed byte) auth.PublicKey {
	return auth.PublicKey(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))[ed25519.SeedSize:])
}

func roleOf(user int) string {
	if user == 0 {
		return kv.Root
	}
	return "some"
}

// guarded is the store, asked by the user whose number stands before the operation. It
// notes who but root changed the vault while the access rules were in force: no rule
// allows anyone to.
type guarded struct {
	denied *int
	broken *string
}

// Execute implements machine.Machine.
func (g guarded) Execute(rows machine.Rows, call machine.Call) []byte {
	do := func(user byte, op []byte) kv.Result {
		r, err := kv.DecodeResult(kv.Machine{}.Execute(rows, machine.Call{Keyspace: call.Keyspace,
			Principal: userKeys[user], Seq: call.Seq, Time: call.Time, Op: op}))
		if err != nil {
			panic(err)
		}
		return r
	}
	vault := func() (kvs []kv.KV) {
		r, _ := do(0, kv.As{User: kv.Root, Op: kv.Range{Interval: kv.Interval{Key: []byte("vault")}}}.Encode()).Reply.(kv.RangeReply)
		return r.KVs
	}
	status, _ := do(0, kv.Access{Do: kv.AccessStatus}.Encode()).Reply.(kv.AccessReply)
	if status.Rules == 1 { // the keyspace is new
		for i, name := range users {
			do(0, kv.Access{Do: kv.UserAdd, User: name, Secret: kv.Secret{Key: userKeys[i]}}.Encode())
			do(0, kv.Access{Do: kv.RoleAdd, Role: roleOf(i)}.Encode())
			do(0, kv.Access{Do: kv.UserGrant, User: name, Role: roleOf(i)}.Encode())
		}
		do(0, kv.Access{Do: kv.AccessEnable}.Encode())
	}
	before, who := vault(), call.Op[0]
	r := do(who, call.Op[1:])
	if r.Code == kv.CodeDenied {
		*g.denied++
	}
	after := vault()
	if status.Enabled && who != 0 && (len(before) != len(after) || len(after) > 0 && before[0].Mod != after[0].Mod) {
		*g.broken = users[who] + " changed the vault"
	}
	return []byte{byte(r.Code), byte(r.Revision)}
}

// drawAccess draws what a user asks: about as often to change a rule as to use the store.
func drawAccess(c *Chooser) []byte {
	who := c.Choose(len(users))
	user := c.Choose(len(users))
	name, role := users[user], roleOf(user)
	keys := kv.Interval{Key: []byte{'a' + byte(c.Choose(3))}, End: []byte("d")}
	var op kv.Op
	switch c.Choose(16) {
	case 0, 1:
		op = kv.Access{Do: kv.UserAdd, User: name, Secret: kv.Secret{Key: userKeys[user]}}
	case 2:
		op = kv.Access{Do: kv.RoleAdd, Role: role}
	case 3, 4:
		op = kv.Access{Do: kv.UserGrant, User: name, Role: role}
	case 5:
		op = kv.Access{Do: kv.RoleGrant, Role: "some", Permission: kv.Permission{Interval: keys, Read: true, Write: c.Chance(1, 2)}}
	case 6, 7:
		op = kv.Access{Do: kv.AccessEnable}
	case 8:
		op = []kv.Op{kv.Access{Do: kv.AccessDisable}, kv.Access{Do: kv.UserDelete, User: name},
			kv.Access{Do: kv.UserRevoke, User: name, Role: role}, kv.Access{Do: kv.RoleDelete, Role: role}}[c.Choose(4)]
	case 9, 10:
		op = kv.DeleteRange{Interval: keys}
	case 11:
		op = kv.DeleteRange{Interval: kv.Interval{Key: []byte("a"), End: []byte{0}}}
	case 12:
		op = kv.Txn{Then: []kv.Op{kv.Put{Key: keys.Key}, kv.Txn{Else: []kv.Op{kv.Put{Key: []byte("b")}}, Then: []kv.Op{kv.Put{Key: []byte("vault")}}}}}
	case 13:
		op = kv.Put{Key: []byte("vault")}
	default:
		op = kv.Put{Key: keys.Key}
	}
	if c.Chance(7, 8) {
		op = kv.As{User: users[who], Op: op}
	} else if c.Chance(1, 2) {
		op = kv.As{User: name, Op: op}
	}
	return append([]byte{byte(who)}, op.Encode()...)
}

// TestAccessRules: users change the rules and the keys at once, while replicas crash and
// lie; replicas agree on what each may do, and nobody but root gets at the vault.
func TestAccessRules(t *testing.T) {
	testenv.FullTier(t)
	denied, broken := 0, ""
	Check(t, func() machine.Machine { return guarded{&denied, &broken} }, drawAccess)
	if denied == 0 || broken != "" {
		t.Fatalf("%d operations denied; %s", denied, broken)
	}
}
