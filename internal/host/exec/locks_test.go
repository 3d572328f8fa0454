package exec

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/kv"
)

func TestLocksNameOnlyWhatTheAskerMayRead(t *testing.T) {
	const unrestricted, restricted, stranger = 2, 3, 4
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	x.Founding.Policy.Put(directory.Client{Key: directorytest.Signer(restricted).Public(), Keyspaces: []string{"left"}})
	x.lock([]byte("secret"), puts("k", ""))
	x.wall += 1000
	x.lock(left, puts("a", ""))
	x.wall += 1000
	x.lock(left, puts("b", ""))
	for asker, want := range map[int][]control.Lock{
		unrestricted: {{Keyspace: "secret", Awaited: "right", AwaitedGroup: 7, AgeMillis: 2000}, {Keyspace: "left", Awaited: "right", AwaitedGroup: 7, AgeMillis: 1000}},
		restricted:   {{Keyspace: "left", AwaitedGroup: 7, AgeMillis: 1000}},
		stranger:     nil,
	} {
		x.BeginRound()
		if got, busy := x.ListLocks(directorytest.Signer(asker).Public(), x.wall, func([]byte) uint64 { return 7 }); busy || !slices.Equal(got, want) {
			t.Errorf("key %d gets %+v; want %+v", asker, got, want)
		}
	}
	for i := range searchedLedgers {
		x.lock(fmt.Append(nil, i), puts("k", ""))
	}
	x.BeginRound()
	if list, _ := x.ListLocks(x.client.Public(), x.wall, func([]byte) uint64 { return 7 }); len(list) != control.MaxLocks || len(x.Locks(x.wall)) != searchedLedgers {
		t.Errorf("the list has %d locks, and the search %d", len(list), len(x.Locks(x.wall)))
	}
}

func TestQuestionsForLocksShareTheBudgetOfReads(t *testing.T) {
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	x.lock(left, puts("a", ""))
	x.BeginRound()
	for range MaxReadCost/seekCost + 2 {
		if _, busy := x.ListLocks(x.client.Public(), x.wall, func([]byte) uint64 { return 7 }); busy {
			return
		}
	}
	t.Error("one round answers any number of questions")
}
