package reads

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
)

func TestLocksNameOnlyWhatTheAskerMayRead(t *testing.T) {
	const unrestricted, restricted, stranger = 2, 3, 4
	x := serve(exectest.New(t, kv.Machine{}))
	x.Founding.Policy.Put(directory.Client{Key: directorytest.Signer(restricted).Public(), Keyspaces: []string{"left"}})
	x.Lock([]byte("secret"), exectest.Puts("k", ""))
	x.Wall += 1000
	x.Lock(left, exectest.Puts("a", ""))
	x.Wall += 1000
	x.Lock(left, exectest.Puts("b", ""))
	for asker, want := range map[int][]control.Lock{
		unrestricted: {{Keyspace: "secret", Awaited: "right", AwaitedGroup: 7, AgeMillis: 2000}, {Keyspace: "left", Awaited: "right", AwaitedGroup: 7, AgeMillis: 1000}},
		restricted:   {{Keyspace: "left", AwaitedGroup: 7, AgeMillis: 1000}},
		stranger:     nil,
	} {
		x.BeginRound()
		if got, busy := x.ListLocks(directorytest.Signer(asker).Public(), x.Wall, func([]byte) uint64 { return 7 }); busy || !slices.Equal(got, want) {
			t.Errorf("key %d gets %+v; want %+v", asker, got, want)
		}
	}
	for i := range searchedLedgers {
		x.Lock(fmt.Append(nil, i), exectest.Puts("k", ""))
	}
	x.BeginRound()
	if list, _ := x.ListLocks(x.Client.Public(), x.Wall, func([]byte) uint64 { return 7 }); len(list) != control.MaxLocks || len(x.Locks(x.Wall)) != searchedLedgers {
		t.Errorf("the list has %d locks, and the search %d", len(list), len(x.Locks(x.Wall)))
	}
}

func TestQuestionsForLocksShareTheBudgetOfReads(t *testing.T) {
	x := serve(exectest.New(t, kv.Machine{}))
	x.Lock(left, exectest.Puts("a", ""))
	x.BeginRound()
	for range MaxCost/exec.SeekCost + 2 {
		if _, busy := x.ListLocks(x.Client.Public(), x.Wall, func([]byte) uint64 { return 7 }); busy {
			return
		}
	}
	t.Error("one round answers any number of questions")
}
