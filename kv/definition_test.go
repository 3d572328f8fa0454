package kv_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const schemaValue = `{"format":1,"version":"V","name":"t"}`

// tableKeyspace returns a keyspace that has the lease 1.
func tableKeyspace(t *testing.T, name string) *recovered {
	k := newRecovered(t, protocol.Newest, 0, 0)
	k.call.Keyspace, k.call.Time = []byte(name), 1
	k.answers(kv.CodeOK, kv.Grant{ID: 1, TTL: 60})
	return k
}

// with makes the next operations those of a key with one grant. The prefix may be empty.
func (k *recovered) with(right machine.Right, prefix string) *recovered {
	k.call.Grants = machine.Grants{Limited: true, All: right}
	if prefix != "" {
		k.call.Grants = machine.Grants{Limited: true, Prefixes: []machine.PrefixGrant{{Prefix: prefix, Right: right}}}
	}
	return k
}

func putText(key, value string) kv.Put { return kv.Put{Key: []byte(key), Value: []byte(value)} }
func putLeased(key string) kv.Put      { return kv.Put{Key: []byte(key), Lease: 1} }
func deleteKey(key string) kv.Op       { return kv.DeleteRange{Interval: kv.Key([]byte(key))} }
func readKey(key string) kv.Op         { return kv.Range{Interval: kv.Key([]byte(key))} }

func putIfAbsent(key, value string) kv.Txn {
	return kv.Txn{Compares: []kv.Compare{kv.Absent([]byte(key))}, Then: []kv.Op{putText(key, value)}, Else: []kv.Op{readKey(key)}}
}

func TestWriteOnlyAddsToTheIndexOfTables(t *testing.T) {
	k := tableKeyspace(t, "k/tables")
	k.with(machine.RightCreate, "").answers(kv.CodeNoRight, putText("t", ""))
	k.with(machine.RightWrite, "t").answers(kv.CodeNoRight, putText("t", ""))
	k.with(machine.RightWrite, "").answers(kv.CodeOK, putText("t", ""), putText("t", ""))
	k.answers(kv.CodeNoRight, deleteKey("t"), putLeased("t"), putLeased("u"))
	k.with(machine.RightRead, "other").answers(kv.CodeOK, kv.Range{Interval: everything})

	k.call.Permanent = true
	k.with(machine.RightAdmin, "").answers(kv.CodePermanent, deleteKey("t"), putLeased("u"))
	k.call.Permanent = false
	k.answers(kv.CodeOK, deleteKey("t"))
}

func TestWriteOnlyCreatesADescriptor(t *testing.T) {
	k := tableKeyspace(t, "k/tables/t/")
	k.with(machine.RightCreate, "").answers(kv.CodeNoRight, putText("descriptor", "1"))
	k.with(machine.RightWrite, "d").answers(kv.CodeNoRight, putText("descriptor", "1"))
	k.with(machine.RightWrite, "").answers(kv.CodeNoRight, putLeased("descriptor"), putLeased("creator"))
	k.answers(kv.CodeOK, putText("creator", "1"), kv.Txn{Then: []kv.Op{deleteKey("creator"), putText("descriptor", "1")}})
	k.answers(kv.CodeOK, putIfAbsent("descriptor", "2")) // it has lost a race
	changes := []kv.Op{putText("descriptor", "2"), deleteKey("descriptor"), kv.DeleteRange{Interval: everything},
		kv.Txn{Then: []kv.Op{kv.Txn{Then: []kv.Op{putText("descriptor", "2")}}}}}
	k.answers(kv.CodeNoRight, append(changes, putText("creator", "2"), deleteKey("creator"))...)
	k.with(machine.RightRead, "other").answers(kv.CodeOK, readKey("descriptor"))

	k.call.Permanent = true
	k.with(machine.RightAdmin, "").answers(kv.CodePermanent, changes...)
	k.call.Permanent = false
	k.answers(kv.CodeOK, changes...)
}

// A table of v0.7 is not ordered, and a fixed one has no header, so only the schema tells that they are DynamoDB's.
func TestWriteOnlyAddsToTheRowsThatDefineADynamoDBTable(t *testing.T) {
	hashed := shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1, Separator: "/", RouteDepth: 1}}
	ordered := hashed
	ordered.Ordered = true
	for name, header := range map[string]*shard.Header{"ordered": &ordered, "hashed": &hashed, "fixed": nil} {
		t.Run(name, func(t *testing.T) {
			k := tableKeyspace(t, hashed.RootNames()[0])
			if header != nil {
				k.with(machine.RightWrite, "").answers(kv.CodeOK, kv.InitShard{Header: header.Encode()})
			}
			k.with(machine.RightCreate, "").answers(kv.CodeNoRight, putText("m/", schemaValue))
			k.with(machine.RightWrite, "m/").answers(kv.CodeNoRight, putText("m/", schemaValue))
			k.with(machine.RightWrite, "").answers(kv.CodeOK, putIfAbsent("m/", schemaValue), putIfAbsent("m/", schemaValue), putText("m/cut", "1"))
			changes := []kv.Op{putText("m/", ""), putText("m/cut", "2"), putLeased("m/new"), deleteKey("m/cut"), deleteKey("m/"),
				kv.DeleteRange{Interval: interval("m/a", "z")}, kv.DeleteRange{Interval: everything}}
			k.answers(kv.CodeNoRight, changes...)
			k.answers(kv.CodeOK, putText("i/", ""), putText("i/", ""), kv.DeleteRange{Interval: interval("a", "m/")}, kv.DeleteRange{Interval: interval("m0", "z")})
			k.with(machine.RightWrite, "i").answers(kv.CodeOK, readKey("m/"), readKey("m/cut"))
			k.answers(kv.CodeNoRight, readKey("m0"), putText("m/new", ""))
			k.with(machine.RightAdmin, "").answers(kv.CodeOK, changes...)
		})
	}
}

func TestOtherTablesMayUseTheKeysOfDynamoDB(t *testing.T) {
	plain := shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1, Separator: "/", RouteDepth: 1}}
	k := tableKeyspace(t, plain.RootNames()[0])
	k.answers(kv.CodeOK, kv.InitShard{Header: plain.Encode()})
	k.with(machine.RightWrite, "m/").answers(kv.CodeOK, putText("m/", `{"format":1}`), putText("m/", ""), putLeased("m/1"), deleteKey("m/1"))
	k.with(machine.RightWrite, "i").answers(kv.CodeNoRight, readKey("m/"))
	k = tableKeyspace(t, "k")
	k.with(machine.RightWrite, "").answers(kv.CodeOK, putText("m/", schemaValue), putText("m/", ""), putText("descriptor", ""), deleteKey("descriptor"))
}

func TestHeaderOfAKeyspaceWithKeysNeedsAdmin(t *testing.T) {
	k, own, _ := newRoot(t, protocol.Newest)
	init := kv.InitShard{Header: firstRoot.Encode()}
	k.with(machine.RightWrite, "").answers(kv.CodeOK, kv.Put{Key: own})
	k.answers(kv.CodeNoRight, init)
	k.call.Permanent = true
	k.with(machine.RightAdmin, "").answers(kv.CodePermanent, init)
	k.call.Permanent = false
	k.answers(kv.CodeOK, init)
	k.with(machine.RightWrite, "").answers(kv.CodeOK, init) // it changes nothing
}

func TestLeaseEndsNoPermanentKeyThatHadNone(t *testing.T) {
	k := tableKeyspace(t, "k")
	k.call.Permanent = true
	k.answers(kv.CodeOK, putText("entry", ""), putLeased("lock"), putLeased("lock"))
	k.answers(kv.CodePermanent, putLeased("entry"), kv.Put{Key: []byte("entry"), Lease: 1, IgnoreValue: true})
}

func TestPermanentKeyspaceKeepsWhatWasCreated(t *testing.T) {
	k := tableKeyspace(t, "k")
	k.with(machine.RightCreate, "").answers(kv.CodeOK, putText("b", "true"), putIfAbsent("d", "true"))
	k.with(machine.RightAdmin, "").answers(kv.CodeOK, putText("a", ""), putText("c", ""))
	k.call.Permanent = true
	k.answers(kv.CodePermanent, putText("b", "forged"), deleteKey("d"), kv.Put{Key: []byte("b"), IgnoreValue: true},
		kv.DeleteRange{Interval: kv.Interval{Key: []byte("a"), End: []byte("z")}}, kv.Txn{Then: []kv.Op{putText("a", "1"), deleteKey("b")}})
	k.answers(kv.CodeOK, putText("a", "1"), putIfAbsent("b", "forged"), kv.DeleteRange{Interval: kv.Interval{Key: []byte("c"), End: []byte("d")}})
	k.call.Permanent = false
	k.answers(kv.CodeOK, putText("b", "corrected"), deleteKey("d"))
	k.call.Permanent = true
	k.answers(kv.CodeOK, deleteKey("b"))
}

func TestDeleteInAPermanentKeyspaceLooksAtBoundedRows(t *testing.T) {
	k := tableKeyspace(t, "k")
	for i := range 2200 { // each counts as 125 rows
		k.answers(kv.CodeOK, putText(fmt.Sprintf("%08000d", i), ""))
	}
	k.call.Permanent = true
	k.answers(kv.CodeTooManyRows, kv.DeleteRange{Interval: kv.Prefix([]byte("0"))})
}

func TestRightToItsOwnKeyMakesAnEntryFinal(t *testing.T) {
	k := tableKeyspace(t, "k")
	k.call.Permanent = true
	k.call.Grants = machine.Grants{Limited: true, All: machine.RightRead,
		Prefixes: []machine.PrefixGrant{{Prefix: "ash/", Right: machine.RightCreate}, {Prefix: "ash/drafts/", Right: machine.RightWrite}}}
	k.answers(kv.CodeOK, kv.Txn{Then: []kv.Op{putText("ash/1", "true"), putText("ash/drafts/1", "")}})
	k.with(machine.RightAdmin, "").answers(kv.CodePermanent, putText("ash/1", "forged"))
	k.answers(kv.CodeOK, deleteKey("ash/drafts/1"))
}

func TestSearchForFinalEntriesCountsTowardsATransactionsRows(t *testing.T) {
	k := tableKeyspace(t, "k")
	for i := range 100 { // about 12,600 rows, which each delete passes twice in a permanent keyspace
		k.answers(kv.CodeOK, putText(fmt.Sprintf("%08000d", i), ""))
	}
	deletes := kv.Txn{Then: slices.Repeat([]kv.Op{kv.DeleteRange{Interval: everything}}, 5)}
	k.call.Permanent = true
	k.answers(kv.CodeTooManyRows, deletes)
	k.call.Permanent = false
	k.answers(kv.CodeOK, deletes)
}

func TestPermanentKeyspaceKeepsAuthenticationButEnablesNone(t *testing.T) {
	k, enable := tableKeyspace(t, "k"), kv.Access{Do: kv.AccessEnable}
	asRoot := func(op kv.Op) kv.Op { return kv.As{User: kv.Root, Salt: kv.DelegatedSalt(), Op: op} }
	k.call.Delegate = true
	k.answers(kv.CodeOK, kv.Access{Do: kv.UserAdd, User: kv.Root}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, enable)
	k.call.Permanent = true
	k.answers(kv.CodeOK, asRoot(enable), asRoot(kv.Access{Do: kv.RoleAdd, Role: "reader"}), asRoot(kv.Access{Do: kv.AccessDisable}))
	k.answers(kv.CodePermanent, enable, asRoot(enable))
	k.answers(kv.CodeOK, readKey("entry"))
}

// A part is judged when it is prepared. Its commit cannot fail [I20], even if the keyspace has become permanent.
func TestPartObeysTheRulesOfADescriptor(t *testing.T) {
	const now, home = 1000, "k/tables/t/"
	r := ledgerRows{newMendRows(), twophase.Open(twophase.Env{Rows: newMendRows(), Keyspace: home, Time: now, Present: now,
		Counts: new(twophase.Counts), Send: func(twophase.Notice) {}})}
	r.do(putText("descriptor", "1"), now)
	writes := []kv.Op{putText("descriptor", "2")}
	for _, part := range []kv.Txn{{Then: writes}, {Else: writes}} {
		m := twophase.Manifest{Deadline: now + twophase.Window, Parts: []twophase.Member{{Keyspace: home, Digest: sha256.Sum256(part.Encode())}, {Keyspace: "z"}}}
		call := mendCall(kv.Prepare{Manifest: m.Encode(), Part: part}, now)
		call.Keyspace, call.Grants = []byte(home), machine.Grants{Limited: true, All: machine.RightWrite}
		if got, err := kv.DecodeResult(kv.Machine{}.Execute(r, call)); err != nil || got.Code != kv.CodeNoRight {
			t.Errorf("%+v: %v, %v", part, got.Code, err)
		}
	}
	commit := mendCall(kv.Txn{Then: writes}, now)
	commit.Keyspace, commit.Permanent = []byte(home), true
	kv.Machine{}.CommitPart(r, commit, 0)
}
