package twophase

import (
	"fmt"
	"testing"
)

func (k *keyspace) requirePlace(c Caller, wantTurn bool, wantAhead int, keys ...Key) {
	k.t.Helper()
	if turn, ahead := k.Queue(c, keys); turn != wantTurn || ahead != wantAhead {
		k.t.Fatalf("at %d, %v has its turn: %t, and %d ahead; want %t and %d", k.Present-start, c, turn, ahead, wantTurn, wantAhead)
	}
	k.at(k.Present)
}

func (k *keyspace) requirePasses(c Caller, want bool, keys ...Key) {
	k.t.Helper()
	if k.OutOfTurn(c, keys) == want {
		k.t.Fatalf("at %d, the part of %v passes: %t", k.Present-start, c, !want)
	}
}

func TestQueueServesInOrder(t *testing.T) {
	all := newNetwork(t, "a", "b")
	k, writer, reader, other, released := all["a"], Caller{1, 1}, Caller{1, 2}, Caller{2, 1}, Caller{Owner: 3}
	k.prepare(Accepted, manifest(1, "a", "b"), true, reads("k"))
	k.requirePlace(writer, false, 0, writes("k"))
	k.requirePlace(reader, false, 1, reads("k"))
	k.requirePlace(other, false, 1, reads("k"))
	k.requirePasses(reader, false, reads("k"))
	k.requirePasses(released, false, reads("k"))
	k.requirePasses(Caller{4, 1}, false, writes("k"))
	k.requirePasses(Caller{4, 1}, true, writes("free"))
	k.requirePasses(released, true, writes("k"))
	k.at(start + passTime)
	k.requirePasses(released, false, writes("k"))

	k.Cancel(manifest(1, "a", "b"), alice)
	k.requirePlace(writer, true, 0, writes("k"))
	k.requirePasses(writer, true, writes("k"))
	k.Prepare(manifest(2, "a", "b"), Part{Keys: []Key{writes("k")}, Caller: writer}, true)
	k.requirePlace(other, false, 0, reads("k"))
	k.Cancel(manifest(2, "a", "b"), alice)
	k.requirePlace(other, true, 0, reads("k"))
	k.requirePlace(reader, true, 0, reads("k"))
	k.Leave(reader)
	k.requirePlace(writer, false, 1, writes("k"))
	k.at(k.Present + PlaceTime)
	k.requirePlace(writer, true, 0, writes("k"))
	all.requireNoRowsInTheEnd()
}

func TestQueueCannotBeHeldOrFilled(t *testing.T) {
	k := newNetwork(t, "a")["a"]
	k.prepare(Accepted, manifest(1, "a", "b"), true)
	for age := int64(0); age <= foreignWait; age += PlaceTime / 2 {
		k.at(start + age)
		for ticket := range uint64(2 * maxPlaces) {
			k.Queue(Caller{1, 1 + ticket}, []Key{writes("k")})
		}
		if age < foreignWait {
			k.requirePlace(Caller{2, 1}, false, maxOwnerPlaces, writes("k"))
		}
	}
	k.requirePlace(Caller{2, 1}, true, 0, writes("k"))

	k = newNetwork(t, "a")["a"]
	k.prepare(Accepted, manifest(1, "a", "b"), true)
	for age := int64(0); age <= TurnTime; age += PlaceTime / 2 {
		k.at(start + age)
		k.Queue(Caller{1, 1}, []Key{writes("k")})
		if turn, _ := k.Queue(Caller{1, 2}, []Key{writes("k")}); turn != (age == TurnTime) {
			t.Errorf("after %d ms, the second place has its turn: %t", age, turn)
		}
	}
}

func TestQueueKeepsNoKeysForOneThatWaitsForALostGroup(t *testing.T) {
	k := newNetwork(t, "a")["a"]
	k.prepare(Accepted, manifest(1, "lost", "a"), true, writes("stuck"))
	k.at(start + Patience + overdueAfter)
	k.requirePlace(Caller{1, 1}, false, 0, writes("stuck"), writes("k"))
	k.requirePasses(Caller{1, 2}, true, writes("k"))
}

func TestQueuePutsAnAbandonerLastWhileOthersWantItsKeys(t *testing.T) {
	const fenced = start + Patience
	abandoner := Caller{1, 1}
	for _, user := range []Owner{0, 1, 2} { // nobody, the abandoner's own owner, and another
		all := newNetwork(t, "a", "b")
		k := all["a"]
		k.Prepare(manifest(1, "a", "b"), Part{Keys: []Key{reads("k")}, Caller: abandoner}, true)
		all.at(fenced)
		k.UrgeHolders(writing("k"))
		all.at(fenced)
		for _, age := range []int64{wantedFor, penaltyTime} {
			if k.at(fenced + age); user != 0 && k.Penalizes() {
				k.Want(user, writing("k"))
			}
			k.requirePasses(abandoner, true, writes("free"))
			k.requirePasses(abandoner, user == 0 || age == penaltyTime, reads("k"))
			k.requirePlace(abandoner, user != 2 || age == penaltyTime, 0, reads("k"))
			k.requirePasses(Caller{2, 1}, age < penaltyTime, writes("k"))
			k.Leave(abandoner)
		}
	}
}

// All transactions of a DynamoDB table read the key that holds its schema's version.
func TestPenaltySparesKeysThatWereOnlyRead(t *testing.T) {
	abandoner, unrelated, writer := Caller{1, 1}, Caller{1, 2}, Caller{2, 1}
	keys := []Key{writes("item"), reads("schema"), reads("wanted")}
	abortAfter := func(wait func(*keyspace)) func(network) {
		return func(all network) {
			all["a"].Prepare(manifest(1, "a", "b"), Part{Keys: keys, Caller: abandoner}, true)
			all.at(start + Patience)
			wait(all["a"])
			all["a"].UrgeHolders(writing("wanted"))
			all.at(start + Patience)
			all["a"].Leave(writer)
		}
	}
	for name, abandon := range map[string]func(network){
		"a part, and a put waits":           abortAfter(func(k *keyspace) { k.Admit(writing("wanted")) }),
		"a part, and a writer queues":       abortAfter(func(k *keyspace) { k.Queue(writer, []Key{writes("wanted")}) }),
		"a part, and a writer cannot queue": abortAfter(func(k *keyspace) { k.ExpectRetry([]Key{writes("wanted")}) }),
		"a turn": func(all network) {
			k := all["a"]
			k.prepare(Accepted, manifest(1, "a", "b"), true)
			k.Queue(abandoner, keys)
			k.at(start + PlaceTime/2)
			k.Queue(writer, []Key{writes("wanted")})
			k.at(start + PlaceTime)
			k.Leave(writer)
		},
	} {
		for _, targeted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", ", targeted), func(t *testing.T) {
				all := newNetwork(t, "a", "b")
				k := all["a"]
				k.Fair, k.LightReads, k.Targeted = true, true, targeted
				abandon(all)
				k.requirePasses(unrelated, targeted, writes("other"), reads("schema"))
				k.requirePasses(unrelated, false, reads("item"))
				k.requirePasses(unrelated, false, reads("wanted"))
			})
		}
	}
}

func TestQueueGivesNoPlacesWhereNoPartsCome(t *testing.T) {
	k := newNetwork(t, "a")["a"]
	k.requirePlace(Caller{1, 1}, true, 0, writes("k"))
	k.requirePlace(Caller{1, 2}, true, 0, writes("k"))
}

func TestQueueOfManyOwnersIsBounded(t *testing.T) {
	k := newNetwork(t, "a")["a"]
	k.prepare(Accepted, manifest(1, "a", "b"), true)
	for owner := range Owner(maxPlaces + 1) {
		k.Queue(Caller{owner, 1}, []Key{reads("k")})
	}
	if places := len(k.openQueue().places); places != maxPlaces {
		t.Fatalf("I10: the queue has %d places", places)
	}
	k.at(start + PlaceTime)
	if penalties := len(k.openQueue().penalties); penalties != maxPenalties {
		t.Errorf("I10: the abandoned turns leave %d penalties", penalties)
	}
}

func TestQueueBarsOnlyThoseWhoMayNotWriteAndPauses(t *testing.T) {
	const cycle = (start/barCycle + 1) * barCycle
	all, viewed := newNetwork(t, "a"), Key{Name: []byte("k"), ReadOnly: true}
	k := all["a"]
	k.at(cycle)
	k.Bar([]Key{writes("k"), reads("free")})
	for _, age := range []int64{0, barPause, barCycle + barPause} {
		k.at(cycle + age)
		k.requirePasses(Caller{1, 1}, age != barPause, viewed)
		k.requirePasses(Caller{1, 1}, true, reads("k"), Key{Name: []byte("free"), ReadOnly: true})
	}
	for i := range maxQueuedKeys + 1 {
		k.Bar([]Key{writes(fmt.Sprint(i))})
	}
	all.requireNoRowsInTheEnd()
}
