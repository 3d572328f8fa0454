package group

import "github.com/tagma-db/tagma/internal/cluster/control"

// demandFor is how long a CheckpointDemand counts, in milliseconds of running time.
const demandFor = 10_000

// CheckpointDemand returns the statement that the group should defer no checkpoint for a while. One
// member suffices: it only brings back the timer, and no other member can cancel it.
func CheckpointDemand() control.Statement {
	return control.NewStatement(control.TopicCheckpoints, 0, 0, nil)
}

// NeedsCheckpoints reports whether a learner follows the group's checkpoints, or a member has asked for them.
func (s *State) NeedsCheckpoints(e *Env) bool {
	demand := CheckpointDemand()
	b := readBallot(e, demand.Subject)
	return s.Step() != nil || len(b.matching(&demand, s.running(e)-demandFor)) > 0
}
