package edverify

import (
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/tagma-db/tagma/internal/base/auth"
)

func anyKey(auth.PublicKey) bool { return true }

// compactOf returns a Verifier in which keys have earned their tables.
func compactOf(keys ...auth.PublicKey) *Verifier {
	v := New(int64(len(keys))*TableBytes, anyKey)
	v.sign(earnTable, keys...)
	return v
}

// sign counts so many valid signatures of each key, in rotation.
func (t *Verifier) sign(count int, keys ...auth.PublicKey) {
	for range count {
		for _, key := range keys {
			t.active.signed(key)
		}
	}
}

func TestTableFitsItsSize(t *testing.T) {
	table := keyTable(testSigner(1).Public(), compact)
	if size := int(unsafe.Sizeof(*table)) + cap(table.entries)*int(unsafe.Sizeof(entry{})); size > TableBytes {
		t.Errorf("a table takes %d bytes, and counts for %d", size, TableBytes)
	}
}

func TestOnlyValidSignaturesOfKnownKeysEarnATable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, stranger, statement := testSigner(1), testSigner(2), []byte("m")
		v := New(10*TableBytes, func(key auth.PublicKey) bool { return key == client.Public() })
		for range 2 * earnTable {
			if v.Verify(client.Public(), statement, stranger.Sign(statement)) || !v.Verify(stranger.Public(), statement, stranger.Sign(statement)) {
				t.Fatal("wrong verdict")
			}
		}
		if len(v.active.keys) > 0 {
			t.Fatal("false signatures, or those of an unknown key, take memory")
		}
		for range 3 { // rare signatures do not add up
			v.sign(earnTable-1, client.Public())
			<-time.After(period)
		}
		for i := range earnTable {
			if v.Tables() > 0 {
				t.Fatalf("a table after %d signatures", i)
			}
			v.Verify(client.Public(), statement, client.Sign(statement))
		}
		if v.Tables() != 1 || v.active.table(client.Public()) == nil {
			t.Error("an active key has no table")
		}
	})
}

func TestEachKeyIsVerifiedWithItsOwnTable(t *testing.T) {
	signers, statement := []auth.Signer{testSigner(1), testSigner(2), testSigner(3)}, []byte("m")
	v := compactOf(signers[0].Public(), signers[1].Public())
	for i, s := range signers {
		for j, named := range signers {
			if got := v.Verify(named.Public(), statement, signAs(byte(i+1), named.Public(), statement, nil)); got != (s.Public() == named.Public()) {
				t.Errorf("the signature of key %d in the name of key %d: %v", i, j, got)
			}
		}
	}
}

func TestKeysBeyondThePlacesEvictNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := testSigner(1).Public(), testSigner(2).Public(), testSigner(3).Public()
		v := compactOf(a, b)
		ofA, ofB := v.active.table(a), v.active.table(b)
		for range 5 {
			v.sign(earnTable, c, c, c, b, a)
			if v.Tables() != 2 || ofA == nil || v.active.table(a) != ofA || v.active.table(b) != ofB || v.active.table(c) != nil {
				t.Fatal("a table was built again, or beyond the memory")
			}
			<-time.After(period)
		}
		v.sign(1, a, a, a, b)
		v.sign(earnTable, c)
		<-time.After(period)
		v.sign(1, b, c)
		if v.Tables() != 2 || v.active.table(a) != ofA || v.active.table(b) != nil || v.active.table(c) == nil {
			t.Error("a far more active key did not get the place of the least active one")
		}
	})
}

func TestIdleAndRemovedKeysLoseTheirTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle, removed, slow := testSigner(1).Public(), testSigner(2).Public(), testSigner(3).Public()
		v := compactOf(idle, removed, slow)
		v.active.known = func(key auth.PublicKey) bool { return key != removed }
		for range 2 {
			<-time.After(period)
			v.sign(1, removed, slow)
		}
		if v.Tables() != 1 || len(v.active.keys) != 1 || v.active.table(slow) == nil {
			t.Errorf("%d tables for %d keys; want only that of the key that still signs", v.Tables(), len(v.active.keys))
		}
	})
}
