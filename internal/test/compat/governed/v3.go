package governed

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

var addedIn3 = []w.Workload{
	{Name: "Upgrade", Run: upgrade},
	{Name: "ShardHeaders", Run: shardHeaders},
	{Name: "Split", Run: split},
	{Name: "History", Run: history},
	{Name: "Drop", Run: drop},
	{Name: "Skip", Run: skip},
	{Name: "Restore", Run: restore},
	{Name: "Reports", Run: reports},
	{Name: "ClockSetBack", Run: clockSetBack},
	{Name: "Operations", Run: operations},
	{Name: "Commits", Run: commits},
	{Name: "Aborts", Run: aborts},
	{Name: "RefusedParts", Run: refusedParts},
	{Name: "Waiting", Run: waiting},
	{Name: "Pauses", Run: pauses},
	{Name: "Holds", Run: holds},
	{Name: "Notices", Run: notices},
	{Name: "MoveWithLocks", Run: moveWithLocks},
	{Name: "SplitWithLocks", Run: splitWithLocks},
	{Name: "DeletionWithLocks", Run: deletionWithLocks},
}

// notRepeatedIn3 are the workloads of version 2 that are about that version alone.
var notRepeatedIn3 = []string{"Enable", "LeaseReads"}

// Version3 returns protocol version 3 and its workloads, which include those of version 2.
func Version3() (w.Version, []w.Workload) {
	_, earlier := Version2()
	earlier = slices.DeleteFunc(earlier, func(x w.Workload) bool { return slices.Contains(notRepeatedIn3, x.Name) })
	return withPolicy(protocol.V3), append(earlier, addedIn3...)
}

// withPolicy returns a version that the first policy names.
func withPolicy(version int) w.Version {
	return w.Version{Number: version, Configure: func(o *host.Options) {
		foundAt(version)(o)
		o.Founding.Policy.Protocol = version
	}}
}

// in records operations in a new session of a keyspace. Each line shows its result.
func (g *replicas) in(keyspace, name string, ops ...kv.Op) (last kv.Result) {
	g.Use(w.Caller, keyspace)
	for _, op := range ops {
		g.Post(op.Encode())
		p, text := g.Reply(), "left out or rejected"
		last = kv.Result{}
		if list, err := message.DecodeResults(p.Result, 1); err == nil {
			if last, err = kv.DecodeResult(list[0]); err == nil {
				text = fmt.Sprintf("code %d revision %d%s", last.Code, last.Revision, summary(last.Reply))
			}
		}
		g.Note("%s: %v %x %s", name, p.Status, p.Digest[:8], text)
	}
	return last
}

// summary makes the transcript readable; the reply's digest is what pins the result.
func summary(reply kv.Reply) (text string) {
	switch r := reply.(type) {
	case kv.RangeReply:
		for _, pair := range r.KVs[:min(len(r.KVs), 4)] {
			text += fmt.Sprintf(" %s=%.8s", pair.Key, pair.Value)
		}
	case kv.PrepareReply:
		return fmt.Sprint(" holds ", r.Holds)
	case kv.CancelReply:
		return fmt.Sprint(" aborted ", r.Aborted, " committed ", r.Committed, " succeeded ", r.Succeeded)
	case kv.PauseReply:
		return fmt.Sprint(" paused ", r.Paused, " ms ", r.Millis)
	}
	return text
}
