package twophase

import (
	"fmt"
	"testing"
)

// newClaimedKeyspace returns a keyspace of protocol 8.
func newClaimedKeyspace(t *testing.T) (*keyspace, network) {
	all := newNetwork(t, "a")
	all["a"].Claims = true
	return all["a"], all
}

func (k *keyspace) requireClaim(c Caller, want bool, keys ...Key) {
	k.t.Helper()
	if turn, _ := k.ClaimTurn(c, keys); turn != want {
		k.t.Fatalf("at %d, %v has its turn: %t", k.Present-start, c, turn)
	}
	k.at(k.Present)
}

// write reports whether an ordinary write of some keys runs.
func (k *keyspace) write(c Caller, keys ...string) bool {
	k.t.Helper()
	var claims []Claim
	for _, key := range keys {
		claims = append(claims, writes(key).claim())
	}
	runs := !k.HasExclusiveTurns() || k.AdmitWrite(c, claims)
	if k.Waited() == runs {
		k.t.Fatalf("at %d, the replica is told the opposite of %t", k.Present-start, runs)
	}
	k.at(k.Present)
	return runs
}

func (k *keyspace) requireWrite(c Caller, want bool, keys ...string) {
	k.t.Helper()
	if k.write(c, keys...) != want {
		k.t.Fatalf("at %d, the write of %v to %q runs: %t", k.Present-start, c, keys, !want)
	}
}

func TestExclusiveTurnHoldsBackWritesAndThenRests(t *testing.T) {
	k, all := newClaimedKeyspace(t)
	far, next, near := Caller{1, 1}, Caller{2, 1}, Caller{Owner: 1} // gateways share a client key
	k.requireClaim(far, true, writes("k"), reads("r"))
	k.requireWrite(near, false, "k")
	k.requireWrite(near, true, "r", "other")
	k.requireWrite(Caller{2, far.Ticket}, false, "k")
	k.requireWrite(far, true, "k")
	if !k.AdmitWrite(near, []Claim{reads("k").claim()}) {
		t.Error("a read waits")
	}
	k.requireClaim(next, false, writes("k"))

	k.at(start + 140)
	k.Leave(far)
	k.at(start + 200)
	k.requireWrite(near, true, "k")
	k.at(start + 400)
	k.requireClaim(next, false, writes("k")) // one write has yet to return
	k.requireWrite(Caller{Owner: 2}, true, "k")
	k.at(start + 539)
	k.requireClaim(next, false, writes("k"))
	k.requireWrite(near, true, "k")
	k.at(start + 540)
	k.requireClaim(next, true, writes("k"))
	k.requireWrite(near, false, "k")
	all.requireNoRowsInTheEnd()
}

func TestTurnThatHeldNobodyUpDelaysNoClaimant(t *testing.T) {
	k, _ := newClaimedKeyspace(t)
	k.requireClaim(Caller{1, 1}, true, writes("k"))
	k.at(start + 100)
	k.Leave(Caller{1, 1})
	k.requireClaim(Caller{1, 2}, true, writes("k"))
	k.requireWrite(Caller{Owner: 2}, true, "k") // that turn is not exclusive
}

func TestPlainPlaceHoldsBackNeitherWritesNorClaimants(t *testing.T) {
	k, _ := newClaimedKeyspace(t)
	k.requireClaim(Caller{1, 1}, true, writes("other"))
	k.requirePlace(Caller{2, 1}, true, 0, writes("k")) // as by Update of v0.7, whose write has no ticket
	k.requireWrite(Caller{Owner: 2}, true, "k")
	k.requireClaim(Caller{1, 2}, true, writes("k"))
}

func TestExclusiveTurnEndsWithoutItsClaimant(t *testing.T) {
	for _, later := range []int64{ExclusiveTime, -ExclusiveTime - 1} { // the clocks may be set back
		k, all := newClaimedKeyspace(t)
		k.requireClaim(Caller{1, 1}, true, writes("k"))
		k.at(start + ExclusiveTime - 1)
		k.requireClaim(Caller{1, 1}, true, writes("k"))
		k.requireWrite(Caller{Owner: 2}, false, "k")
		k.at(start + later)
		k.requireWrite(Caller{Owner: 2}, true, "k")
		all.requireNoRowsInTheEnd()
	}
}

// The hostile client claims both keys of a writer all the time, as ever new owners, and writes them itself.
// It ends each turn after some time, and may fill the list of the writes that have waited.
func TestHostileClaimantsDelayAWriteByOneTurn(t *testing.T) {
	const step, resendAfter = 50, 550
	for _, c := range []struct {
		holds int64
		keys  []string
		noise int
	}{
		{0, []string{"a"}, 0}, {step, []string{"a"}, maxHeldWrites}, {ExclusiveTime, []string{"a"}, 0},
		{ExclusiveTime, []string{"a", "b"}, 0}, {ExclusiveTime, []string{"a", "b"}, maxHeldWrites},
	} {
		k, _ := newClaimedKeyspace(t)
		began, due, done := int64(start), int64(start), 0
		for now := int64(start); now < start+20*ExclusiveTime; now += step {
			k.at(now)
			for i, key := range c.keys {
				k.Leave(Caller{Owner(now - max(c.holds, step)), uint64(1 + i)})
				hostile := Caller{Owner(now), uint64(1 + i)}
				if now < start+int64(i)*ExclusiveTime { // so that the turns of the keys alternate
					continue
				}
				if turn, _ := k.ClaimTurn(hostile, []Key{writes(key)}); !turn {
					k.Leave(hostile)
				}
				for owner := range Owner(c.noise + 1) {
					k.write(Caller{Owner: 10 + owner}, key)
				}
			}
			if now >= due && k.write(Caller{Owner: 1}, c.keys...) {
				began, done = now+step, done+1
			} else if now >= due {
				due = now + resendAfter
			}
			if c.holds == 0 {
				k.Leave(Caller{Owner(now), 1})
			}
			if now-began > c.holds+resendAfter {
				t.Fatalf("%+v: a write has waited for %d ms, after %d others", c, now-began, done)
			}
		}
	}
}

// A greedy owner has several callers in line, asks far more often than a distant one, and never ends a turn.
func TestOwnerGetsNoTwoTurnsInARowWhileAnotherWaits(t *testing.T) {
	const step, farTrip, greedy = 50, 300, Owner(1)
	for arrives := int64(step); arrives < 2*TurnTime; arrives += 5 * step {
		k, all := newClaimedKeyspace(t)
		far, tickets := Caller{2, 1}, []uint64{1, 2, 3, 4}
		for now := int64(start); ; now += step {
			k.at(now)
			for i, ticket := range tickets {
				k.ClaimTurn(Caller{greedy, ticket}, []Key{writes("k")})
				if p := k.queue.places[k.queue.index(Caller{greedy, ticket})]; p.first != 0 && now-p.first >= TurnTime-step {
					k.Leave(p.Caller) // in time to avoid a penalty
					tickets[i] += uint64(len(tickets))
				}
			}
			k.write(Caller{Owner: Owner(now)}, "k") // it never returns, so the keys rest for long
			waited := now - start - arrives
			if waited > foreignWait+ExclusiveTime+maxRest+2*farTrip {
				t.Fatalf("a claimant that has come at %d ms has no turn after %d ms", arrives, waited)
			}
			if waited < 0 || waited%farTrip != 0 {
				continue
			}
			if turn, _ := k.ClaimTurn(far, []Key{writes("k")}); turn {
				break
			}
		}
		k.requireWrite(Caller{Owner: greedy}, false, "k")
		k.requireWrite(far, true, "k")
		all.requireNoRowsInTheEnd()
	}
}

// Turns of one owner follow each other if nobody else waits, and so do those of owners that alternate.
func TestTurnIsExclusiveUnlessKeptForAnotherOwner(t *testing.T) {
	k, _ := newClaimedKeyspace(t)
	for i, owner := range []Owner{1, 1, 2, 1} {
		k.at(k.Present + maxRest)
		c := Caller{owner, uint64(1 + i)}
		k.requireClaim(c, true, writes("k"))
		k.requireWrite(Caller{Owner: 9}, false, "k")
		k.Leave(c)
	}
}

func TestOneOwnerGetsHalfOfTheExclusiveTurns(t *testing.T) {
	k, _ := newClaimedKeyspace(t)
	for owner := range Owner(3) {
		exclusive := 0
		for i := range uint64(maxExclusiveTurns/2 + 1) {
			key := fmt.Sprint(owner, "/", i)
			k.requireClaim(Caller{owner, 1 + i}, true, writes(key))
			if !k.write(Caller{Owner: 9}, key) {
				exclusive++
			}
		}
		if want := []int{maxExclusiveTurns / 2, maxExclusiveTurns / 2, 0}[owner]; exclusive != want {
			t.Errorf("owner %d has %d exclusive turns, want %d", owner, exclusive, want)
		}
	}
}
