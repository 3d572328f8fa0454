package governed

import (
	"github.com/tagma-db/tagma/internal/host"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// foundAt returns the Configure of a version. Unless the options have a founding, the group is alone.
func foundAt(version int) func(*host.Options) {
	return func(o *host.Options) {
		if o.Protocol = version; o.Founding == nil {
			o.Founding = founding(len(o.Config.Members), 1)
		}
	}
}

// Version2 returns protocol version 2 and its workloads.
func Version2() (w.Version, []w.Workload) {
	return w.Version{Number: 2, Configure: foundAt(2)}, append(w.Shared(), []w.Workload{
		{Name: "Limits", Run: limits},
		{Name: "Quota", Run: quota},
		{Name: "Rights", Run: rights},
		{Name: "LargeDeletes", Run: largeDeletes},
		{Name: "Outages", Run: outages},
		{Name: "Tasks", Run: tasks},
		{Name: "Proposals", Run: proposals},
		{Name: "PolicyCommands", Run: policyCommands},
		{Name: "NodeCommands", Run: nodeCommands},
		{Name: "Renewals", Run: renewals},
		{Name: "Recovery", Run: recovery},
		{Name: "Unknown", Run: unknown},
		{Name: "Enable", Run: enable},
		{Name: "Facts", Run: facts},
		{Name: "Health", Run: health},
		{Name: "Plans", Run: plans},
		{Name: "Move", Run: move},
		{Name: "StalledMoves", Run: stalledMoves},
		{Name: "SkewedMove", Run: skewedMove},
		{Name: "QuickReturn", Run: quickReturn},
		{Name: "CondemnedTask", Run: condemnedTask},
		{Name: "LongDeletion", Run: longDeletion},
		{Name: "SessionsAhead", Run: sessionsAhead},
		{Name: "LeaseReads", Run: leaseReads},
	}...)
}
