package queue

// This file uses only public packages, because the manual copies it into another module.

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
	"github.com/tagma-db/tagma/sim"
)

func TestUnderFaults(t *testing.T) {
	sim.CheckWith(t, sim.CheckOptions{
		Machine:   func() machine.Machine { return New() },
		Operation: nextOperation,
		Invariant: consistent,
		Runs:      5,
	})
}

// nextOperation mostly finishes or releases a job that its client has just claimed.
func nextOperation(c *sim.Chooser, last sim.Exchange) []byte {
	if job, err := Claim.Decode(last.Result); err == nil && job.Token != 0 {
		switch c.Choose(3) {
		case 0:
			return Finish.Encode(Ticket{job.ID, job.Token})
		case 1:
			return Release.Encode(Ticket{job.ID, job.Token})
		}
	}
	switch c.Choose(6) {
	case 0, 1:
		return Put.Encode(PutRequest{Payload: "job", MaxAttempts: c.Choose(3)})
	case 2, 3:
		return Claim.Encode(ClaimRequest{Seconds: c.Choose(5)})
	case 4:
		return Finish.Encode(Ticket{JobID(c.Choose(20)), uint64(c.Choose(20))})
	}
	return Stats.Encode(struct{}{})
}

// consistent requires that each job either waits, once, or is claimed under a token of its own.
func consistent(rows machine.Rows) error {
	v := service.ViewOf(rows)
	var unclaimed []JobID
	tokens := map[uint64]bool{}
	for id, j := range jobs.All(v) {
		if j.Token == 0 {
			unclaimed = append(unclaimed, id)
		} else {
			tokens[j.Token] = true
		}
	}
	if inLine := slices.Sorted(waiting.All(v)); !slices.Equal(inLine, unclaimed) {
		return fmt.Errorf("the jobs %v are not claimed, but %v wait", unclaimed, inLine)
	}
	if n := claimed.Get(v); n != int64(len(tokens)) {
		return fmt.Errorf("%d jobs count as claimed, under %d tokens", n, len(tokens))
	}
	return nil
}

func TestLateWorkerCannotFinish(t *testing.T) {
	ctx, c := t.Context(), servicetest.Start(t, New()).Client()
	if _, err := Put.Call(ctx, c, PutRequest{Payload: "resize 17.png"}); err != nil {
		t.Fatal(err)
	}
	job, err := Claim.Call(ctx, c, ClaimRequest{Seconds: 1})
	if err != nil {
		t.Fatal(err)
	}
	for event, err := range Changes.Follow(ctx, c, job.Token+1) { // tokens are positions too
		if err != nil {
			t.Fatal(err)
		}
		if event.Value.State == "waiting" { // the claim has timed out
			break
		}
	}
	if _, err := Finish.Call(ctx, c, Ticket{job.ID, job.Token}); !errors.Is(err, ErrNotHeld) {
		t.Fatal("a late worker got", err)
	}
}
