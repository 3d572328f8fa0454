package conn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// The client uses every feature of protocol.OldestServed without asking, so it must send no call to an older cluster.
// Its files cannot show that a cluster is older, because an upgrade does not change the genesis. If they do not show
// that it is new enough, the first calls wait for these steps:
//
//  1. The client asks the members of the keyspace's group for their version. If f+1 have reached OldestServed,
//     the cluster has, and the client never asks again.
//  2. Otherwise it asks group 0, because a new group starts at the version of the genesis, and gets keyspaces only
//     once it has caught up with the cluster's.
//  3. If a quorum of group 0 is older, calls fail. Fewer members may be lying or catching up.
//  4. If neither is known in time, calls go on, because they must not depend on group 0 or on direct links.
//     The client asks again in the background.
//
// For example, a cluster was founded at version 2 and upgraded to 8. Its client's first put waits one round trip for
// step 1. Without the upgrade, the put would fail after step 3, and would never have been sent.

const (
	refusalAge   = time.Second      // after which an old cluster is asked again, because it may have been upgraded
	versionRetry = 10 * time.Second // after which a check without a result is repeated
)

// oldCluster returns the error for a cluster whose version is below protocol.OldestServed.
func oldCluster(version int) *Error {
	return &Error{Outcome: session.OutcomeNotDone, Err: errors.ErrUnsupported,
		Cause: fmt.Sprintf("the cluster runs protocol version %d, and this program needs version %d or later", version, protocol.OldestServed),
		Next:  "with Tagma v0.8 on all nodes, run v0.8's `tagma upgrade --yes`; or stop the cluster and convert it with `tagma migrate`"}
}

// versionCheck is the state of those steps. Router.routing guards it.
type versionCheck struct {
	needed    bool      // the cluster is not known to be new enough
	asking    bool      // a goroutine runs the steps
	undecided bool      // their last run had no result
	old       *Error    // the result of their last run, if that was step 3
	askAt     time.Time // from when on they may run again
}

// CheckVersion returns the error that calls get from an old cluster, or nil. It is for callers that send no Call.
func (s *Keyspace) CheckVersion(ctx context.Context) error {
	s.Router.routing.Lock()
	needed := s.Router.version.needed
	s.Router.routing.Unlock()
	if !needed {
		return nil
	}
	if err := s.Do(ctx, &Call{Read: true, reach: true}).Err; errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}

// refusal returns the error for all calls, or nil.
func (v *versionCheck) refusal() *Error {
	if v.old != nil && time.Now().Before(v.askAt) {
		return v.old
	}
	return nil
}

// passes reports whether a loop may start its calls, and starts the steps if they are due.
func (v *versionCheck) passes(l *loop) bool {
	if !v.needed {
		return true
	}
	if !v.asking && !time.Now().Before(v.askAt) {
		if count, _ := l.m.connected(); count < l.m.Config.Size().Weak() { // it uses a coordinator
			return true
		}
		v.asking = true
		go v.run(l.s)
	}
	return v.undecided
}

func (v *versionCheck) run(s *Keyspace) {
	r := s.Router
	ctx, cancel := sshagent.WithTimeout(context.Background(), min(locateTime, r.Timeout/2))
	defer cancel()
	version := s.askVersion(ctx)
	if version < protocol.OldestServed && s.Members().Config.Group != 0 {
		version = r.root().askVersion(ctx)
	}
	r.routing.Lock()
	defer r.routing.Unlock()
	switch {
	case version >= protocol.OldestServed:
		*v = versionCheck{}
	case version == 0:
		*v = versionCheck{needed: true, undecided: true, askAt: time.Now().Add(versionRetry)}
	default:
		*v = versionCheck{needed: true, old: oldCluster(version), askAt: time.Now().Add(refusalAge)}
	}
	tell(r.wake)
}

// askVersion returns the groupVersion of the keyspace's members.
func (s *Keyspace) askVersion(ctx context.Context) int {
	decided := func(answers []Answer, size quorum.Size) bool { return groupVersion(answers, size) != 0 }
	answers := s.askAll(ctx, poll{question: queryOf([]byte(protocol.Query)), pause: repeatPause, enough: decided})
	return groupVersion(answers, quorum.Size(len(answers)))
}

// groupVersion returns OldestServed if f+1 members have reached it, and the highest older version if a quorum
// has not. Otherwise it returns 0.
func groupVersion(answers []Answer, size quorum.Size) int {
	var served, older, highest int
	for _, a := range answers {
		if a.Read == nil || len(a.Read.Items) == 0 {
			continue
		}
		switch status, err := protocol.DecodeStatus(a.Read.Items[0].Result); {
		case a.Read.Items[0].Kind == message.ReadRefused: // its build has only the first version
			older, highest = older+1, max(highest, protocol.Oldest)
		case err != nil:
		case status.Active >= protocol.OldestServed:
			served++
		default:
			older, highest = older+1, max(highest, status.Active)
		}
	}
	switch {
	case served >= size.Weak():
		return protocol.OldestServed
	case older >= size.Quorum():
		return highest
	}
	return 0
}
