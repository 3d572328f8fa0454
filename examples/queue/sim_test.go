package queue

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// The nodes go from the first release to the second, and then to version 2, while replicas crash and lie.
func TestUpgradeUnderFaults(t *testing.T) {
	sim.CheckWith(t, sim.CheckOptions{
		Previous:  func() machine.Machine { return FirstRelease() },
		Machine:   func() machine.Machine { return New() },
		Operation: nextOperation,
		Invariant: consistent,
		Runs:      int(testenv.Runs(64)),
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
