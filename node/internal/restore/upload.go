package restore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/node/internal/remote"
)

const (
	firstRestorePause = 20 * time.Millisecond
	lastRestorePause  = time.Second
)

// upload sends the steps of a restore to the groups that own the plan's keyspaces. Each step continues
// from the state that the group reports, so a repeated command resumes the upload.
//
// Call query at any time. Set id before any step that changes a keyspace.
type upload struct {
	cluster  *remote.Cluster
	plan     *restorePlan
	progress func(sent, total int64)

	id     wire.Digest            // of the approval
	access map[string]wire.Digest // what directory.SameAccess requires of each keyspace; nil under another premise

	mu        sync.Mutex
	directory *directory.Snapshot // as last read
	sent      int64
}

// refresh reads the directory, which says which group owns each keyspace.
func (u *upload) refresh(ctx context.Context) error {
	s, err := u.cluster.Conn.Directory(ctx)
	if err == nil {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.directory = s
	}
	return err
}

// send has the keyspace's group execute op, and notes the state that follows. It waits while the
// keyspace moves, and for a group that has not heard of the approval yet.
func (u *upload) send(ctx context.Context, k *plannedKeyspace, op control.Restore) error {
	ctx, cancel := sshagent.WithTimeout(ctx, u.cluster.Timeout)
	defer cancel()
	op.Keyspace = []byte(k.name)
	var sent control.Op = &control.Stage{Restore: op, Access: u.access[k.name]}
	if op.Step == control.RestoreQuery { // it asks about the keyspace itself, and not the pages beside it
		sent = &op
	}
	for wait := firstRestorePause; ; wait = flow.Backoff(wait, firstRestorePause, lastRestorePause) {
		u.mu.Lock()
		s := u.directory
		u.mu.Unlock()
		group := s.Owner(op.Keyspace).ID
		r, err := u.cluster.Conn.Restore(ctx, group, sent)
		if err != nil {
			return err
		}
		anotherRunIsAhead := op.Step == control.RestoreLoad && r.ID == op.ID && r.Pages > k.state.Pages
		mayLackApproval := r.Served && r.Policy < s.Policy.Number
		switch {
		case r.Served && (r.Refusal == "" || anotherRunIsAhead):
			k.state = r.RestoreState
			return nil
		case r.Refusal != "" && !mayLackApproval:
			return advice.Refuse("", "keyspace %q: %s", k.name, r.Refusal)
		case !async.Sleep(ctx, wait):
			return advice.Wrap(ctx.Err(), "see `tagma status`", "group %d does not serve keyspace %q, or lacks the newest policy", group, k.name)
		}
		if err := u.refresh(ctx); err != nil {
			return err
		}
	}
}

// each calls do concurrently for the keyspaces of the plan.
func (u *upload) each(ctx context.Context, do func(context.Context, *plannedKeyspace) error) error {
	u.mu.Lock()
	most := max(jobs.Few, len(u.plan.groups(u.directory))) // more would only take a larger share of each group from its applications
	u.mu.Unlock()
	return jobs.Each(jobs.AtMost(ctx, most), jobs.Upload, len(u.plan.keyspaces), func(ctx context.Context, i int) error {
		return do(ctx, u.plan.keyspaces[i])
	})
}

// query reads the directory, and the state of the last restore that has changed each keyspace.
func (u *upload) query(ctx context.Context) error {
	if err := u.refresh(ctx); err != nil {
		return err
	}
	return u.each(ctx, func(ctx context.Context, k *plannedKeyspace) error {
		return u.send(ctx, k, control.Restore{Step: control.RestoreQuery})
	})
}

// phase takes a step with every keyspace, and reports its end.
func (u *upload) phase(ctx context.Context, do func(context.Context, *plannedKeyspace) error) error {
	if err := u.each(ctx, do); err != nil {
		return err
	}
	u.count(0)
	return nil
}

// beginner returns the first step, which proves to a group that the approved plan lists the keyspace.
func (u *upload) beginner() func(context.Context, *plannedKeyspace) error {
	list := u.plan.list()
	return func(ctx context.Context, k *plannedKeyspace) error {
		return u.send(ctx, k, control.Restore{Step: control.RestoreBegin, ID: u.id, Link: k.link(0), Proof: list.Prove(slices.Index(u.plan.keyspaces, k))})
	}
}

// load sends the pages that the group lacks.
func (u *upload) load(ctx context.Context, k *plannedKeyspace) error {
	for number, page := range k.pages {
		if k.state.Stage == control.Loading && k.state.Pages == uint64(number) {
			raw, err := u.plan.read(page)
			if err != nil {
				return err
			}
			if err := u.send(ctx, k, control.Restore{Step: control.RestoreLoad, ID: u.id, Link: k.link(uint64(number + 1)), Page: raw}); err != nil {
				return err
			}
		}
		u.count(page.size)
	}
	if k.state.Stage == control.RestoreCancelled {
		return advice.Refuse("", "the restore of keyspace %q was cancelled", k.name)
	}
	return nil
}

// count reports progress. With 0 bytes it marks the end of a phase.
func (u *upload) count(bytes int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sent += int64(bytes)
	if u.progress != nil {
		u.progress(u.sent, u.plan.bytes)
	}
}
