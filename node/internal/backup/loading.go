package backup

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// loading verifies the groups of a manifest, several at once. Only group 0's directory can tell who
// may sign for the other groups, so each job takes these steps:
//
//  1. It reserves temporary space, and makes the group's working copy.
//  2. Unless it has group 0, it waits until that group is verified.
//  3. It checks the certificate, compares the rows with it, and adds the group to the state.
//
// The result does not depend on the order in which the jobs end.
type loading struct {
	*manifest
	dir, work string
	first     *directory.Epoch
	check     *datadir.MachineCheck // as group 0 has left it, until all jobs have ended

	reopen   func(workcopy.Part) error // is copyAgain with the caller's context, which outlasts the jobs
	space    *jobs.Space
	reserved chan struct{} // closed once group 0 has its space, for which it could otherwise wait for ever
	vouched  chan struct{} // closed once the state has group 0's directory

	mu        sync.Mutex
	state     *workcopy.State
	inspected []datadir.MachineCheck // like groups; what each tells of a machine that the backup does not name
}

// load starts again with one job if the disk has filled up with copies that it need not hold at once.
func (m *manifest) load(ctx context.Context, g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*workcopy.State, error) {
	s, err := m.loadGroups(ctx, g, check, dir, work)
	fewerMayFit := m.fewCopies && len(m.groups) > keptGroups+1 && !jobs.Chosen(ctx)
	if !fewerMayFit || !errors.Is(err, syscall.ENOSPC) {
		return s, err
	}
	for _, saved := range m.groups {
		if err := asowner.RemoveAll(filepath.Join(datadir.GroupDir(work, saved.Group), datadir.RowsDir)); err != nil {
			return nil, err
		}
	}
	return m.loadGroups(jobs.With(ctx, 1), g, check, dir, work)
}

func (m *manifest) loadGroups(ctx context.Context, g *client.Genesis, check *datadir.MachineCheck, dir, work string) (*workcopy.State, error) {
	if err := m.groups.Check(); err != nil {
		return nil, invalidManifest(dir, err)
	}
	first, err := files.FirstDirectory(g, m.groups[0].Closings.List)
	if err != nil {
		return nil, err
	}
	n := len(m.groups)
	s := &workcopy.State{Genesis: g, Members: first.Epoch.Members, Signers: first.Epoch, Directory: first.Snapshot, Proof: m, Partial: m.partial,
		Parts: make([]workcopy.Part, n), Survivors: make([]*workcopy.Survivor, n)}
	l := &loading{manifest: m, dir: dir, work: work, first: first.Epoch, check: check, state: s, inspected: make([]datadir.MachineCheck, n),
		space: temporarySpace(ctx, work), reserved: make(chan struct{}), vouched: make(chan struct{})}
	l.reopen = func(p workcopy.Part) error { return m.copyAgain(ctx, p) }
	err = jobs.Each(ctx, jobs.Verify, n, l.loadGroup)
	if ctx.Err() != nil {
		return nil, advice.Wrap(ctx.Err(), "repeat the command", "interrupted while verifying the backup")
	}
	if err != nil {
		return nil, err
	}
	for _, found := range l.inspected[1:] {
		if check.Owner.Kind == "" {
			*check = found
		}
	}
	s.Newest = s.Survivors[0]
	return s, nil
}

// temporarySpace returns that of a directory's disk. It has no limit if the operator has chosen the number of jobs.
func temporarySpace(ctx context.Context, work string) *jobs.Space {
	return jobs.NewSpace(func() int64 {
		disk, err := storage.Disk().GetDiskUsage(work)
		if err != nil || jobs.Chosen(ctx) { // a disk that fails will also fail the copy
			return math.MaxInt64
		}
		return int64(disk.AvailBytes)
	})
}

func (l *loading) loadGroup(ctx context.Context, i int) error {
	saved := l.groups[i]
	x := &workcopy.Store{Origin: datadir.GroupDir(l.dir, saved.Group), Dir: datadir.GroupDir(l.work, saved.Group), Genesis: l.state.Genesis, Check: l.check,
		Trust: l.trust, Wrap: l.selections[saved.Group].Store}
	if err := awaitGroupZero(ctx, i, l.reserved); err != nil {
		return err
	}
	release := l.space.Reserve(l.copyBytes(saved.Group, x))
	defer release()
	if i == 0 {
		close(l.reserved)
	}
	if err := l.copyRows(ctx, saved.Group, x); err != nil {
		return err
	}
	if err := awaitGroupZero(ctx, i, l.vouched); err != nil {
		return err
	}
	p, err := l.certify(saved, x)
	if err != nil {
		return err
	}
	err = l.add(i, p)
	if err == nil && l.drops(i, x) {
		err = x.Drop(func() error { return l.reopen(p) })
	}
	if err := errors.Join(err, x.Close()); err != nil {
		return err
	}
	if i == 0 {
		close(l.vouched)
	}
	return nil
}

// awaitGroupZero has every job but the first wait for an event of that one.
func awaitGroupZero(ctx context.Context, job int, event <-chan struct{}) error {
	if job > 0 {
		select {
		case <-event:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// certify returns the part that a group's certificate describes.
func (l *loading) certify(saved directory.Saved, x *workcopy.Store) (workcopy.Part, error) {
	var stable *message.Stable
	err := directory.ErrUnproven
	x.Group = l.state.Directory.Group(saved.Group)
	if x.Group != nil && endsAtSigners(saved) {
		stable, err = saved.Verify(l.first.Config, x.Group, auth.Ed25519{})
	}
	if err != nil {
		return workcopy.Part{}, advice.Refuse(workcopy.TakeAnotherBackup, "%s: group %d has no valid certificate", l.dir, saved.Group)
	}
	return workcopy.Part{GroupState: workcopy.GroupState{Group: saved.Group, State: stable.Checkpoint}, Ranges: saved.Ranges, Store: x}, nil
}

// add is openCertified, and makes the result part i of the state.
func (l *loading) add(i int, p workcopy.Part) error {
	x, s := p.Store, l.state
	if err := openCertified(p); err != nil {
		return err
	}
	if x.Remains.Plane().State().Status.Phase != directory.Clean {
		return advice.Refuse(workcopy.TakeAnotherBackup, "%s: %w", x.Origin, errMoving)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.inspect(i, x); err != nil {
		return err
	}
	s.NoteRestores(x.Remains)
	s.Partial = s.Partial || hasLocks(x.Remains.Plane())
	s.Parts[i], s.Survivors[i] = p, &workcopy.Survivor{Dir: x.Origin}
	if p.Group == 0 {
		return s.ReadDirectory(x.Remains)
	}
	s.NoteVersions(x.Remains)
	return nil
}

// inspect infers the machine from a group's rows, unless the backup names it or group 0 has shown it.
func (l *loading) inspect(i int, x *workcopy.Store) error {
	if l.check.Owner.Kind != "" {
		return nil
	}
	check := l.check
	if i > 0 {
		l.inspected[i] = *check
		check = &l.inspected[i]
	}
	return check.Inspect(x.Options, workcopy.ReplayOf(nil))
}

// drops reports whether the open working copy of a job is deleted once it is verified; see Reader.FewCopies.
func (l *loading) drops(i int, x *workcopy.Store) bool {
	if !l.fewCopies || i < keptGroups {
		return false
	}
	return l.needs == nil || !slices.ContainsFunc(x.Remains.Plane().Keyspaces(), func(k control.KeyspaceUsage) bool { return l.needs(k.Name) })
}

// copyBytes estimates the space that the job of a group takes.
func (m *manifest) copyBytes(group uint64, x *workcopy.Store) int64 {
	if m.packed != nil {
		return m.packed.unpackedBytes(group)
	}
	if x.Origin == x.Dir {
		return 0
	}
	return 2 * bytesIn(filepath.Join(x.Origin, datadir.RowsDir)) // the store may rewrite its files once it is open
}

// copyRows makes the working copy of a group.
func (m *manifest) copyRows(ctx context.Context, group uint64, x *workcopy.Store) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if m.packed != nil {
		return m.packed.unpack(ctx, group)
	}
	if x.Origin == x.Dir { // a download is a working copy already
		return nil
	}
	return x.CopyRows()
}

// copyAgain makes and opens a working copy that was dropped. The backup's files may have changed meanwhile.
func (m *manifest) copyAgain(ctx context.Context, p workcopy.Part) error {
	p.Store.Trust = m.trust
	err := m.copyRows(ctx, p.Group, p.Store)
	if failed, ok := errors.AsType[unpackError](err); ok {
		return m.packed.explain(failed.error)
	}
	if err != nil {
		return err
	}
	return openCertified(p)
}

// openCertified opens the working copy of a part, and requires that it has the part's state.
func openCertified(p workcopy.Part) error {
	if err := p.Store.Open(); err != nil {
		return err
	}
	return p.Store.SealCertified(p.State, workcopy.TakeAnotherBackup)
}
