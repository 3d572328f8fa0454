package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
)

// GroupRecovery describes the recovery of a group that `tagma recover condemn` has stopped.
type GroupRecovery struct {
	Group uint64
	// Survivors are the directories of its remaining nodes, which may be running, or
	// copies of their groups/ID directories.
	Survivors []string
	// Destroyed lists the nodes whose keys in the group are gone for good.
	Destroyed []int
	// Backup is the directory of a backup that supplies what the survivors lack. It may be empty.
	Backup string
	// Nodes are the new members. Nil chooses the survivors, and then nodes with few groups.
	Nodes []int
	// Seeds are directories that get the recovered state in their subdirectory seeds. So does
	// each node directory in Survivors whose node is a new member. At least one member needs it.
	Seeds []string
	// AcceptLoss allows a state that may lack acknowledged writes.
	AcceptLoss bool
	// AcceptEmpty allows parts of the hash space of which there is no copy at all.
	AcceptEmpty bool
	// Revisions says how far those of the group's keyspaces jump.
	Revisions Revisions
}

// RecoverGroup builds the first state of a condemned group's replacement, as
// `tagma recover group` does. It replays the survivors' logs with m; nil is the key-value
// machine. It returns the content of a proposal file for `tagma proposal sign` and
// `tagma proposal submit`, and does not change the cluster. o may have any registered key.
func RecoverGroup(ctx context.Context, m machine.Machine, o client.Options, r GroupRecovery) (proposal []byte, err error) {
	conn, err := admin.Open(o)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	s, err := conn.Directory(ctx)
	if err != nil {
		return nil, err
	}
	g := s.Group(r.Group)
	if !g.Condemned() {
		return nil, advice.Refuse(fmt.Sprintf("if `tagma status` shows that it has lost its quorum for good, run `tagma recover condemn %d` first", r.Group), "group %d is not condemned", r.Group)
	}
	places := slices.Concat(r.Seeds, r.Survivors)
	if len(places) == 0 {
		return nil, advice.Refuse("name the survivors with --from or, if there are none, use --backup and --seed", "no directory was given")
	}
	for _, dir := range r.Survivors {
		if _, err := os.Stat(dir); err != nil {
			return nil, advice.Refuse("check the path", "cannot read a survivor's directory: %w", err)
		}
	}
	x := &refounding{GroupRecovery: r, group: g, state: &Salvaged{Genesis: conn.Genesis(), machine: m, directory: s}, homes: map[int]string{},
		command: &directory.Refound{Group: g.ID, Successor: g.Successor, Destroyed: r.Destroyed, Lossy: true}}
	if err := scratch.With(filepath.Join(places[0], datadir.SeedsDir), x.run); err != nil {
		return nil, err
	}
	return admin.ProposalText(&directory.Proposal{Cluster: conn.Genesis().ID(), Previous: s.Head.LastCommand,
		Expires: time.Now().Add(proposalLifetime).UnixMilli(), Command: x.command}), nil
}

// refounding is one run of RecoverGroup.
type refounding struct {
	GroupRecovery
	group   *directory.Group
	state   *Salvaged      // of the survivors, with the cluster's current directory
	saved   []*Survivor    // the open groups of the backup
	homes   map[int]string // by surviving node: its directory, or "" for a copy
	base    *group.Base
	command *directory.Refound
}

func (r *refounding) run(work string) error {
	defer func() { (&Salvaged{Survivors: slices.Concat(r.state.Survivors, r.saved)}).close() }()
	for i, dir := range r.Survivors {
		if err := r.openSurvivor(dir, filepath.Join(work, strconv.Itoa(i))); err != nil {
			return err
		}
	}
	x := r.command
	if err := x.CheckFenced(r.group, auth.Ed25519{}); err != nil {
		return err
	}
	seeds, err := r.chooseMembers()
	if err != nil {
		return err
	} else if len(seeds) == 0 {
		return advice.Refuse("name a new member's directory, or one from which you will copy it there, with --seed", "none of the new members %v would get the recovered state", x.Nodes)
	}
	if err := r.collect(filepath.Join(work, "backup")); err != nil {
		return err
	}
	switch {
	case len(x.Empty) > 0 && !r.AcceptEmpty:
		return advice.Refuse("name more survivors with --from or a backup with --backup, or give those keyspaces up with --accept-empty",
			"there is no copy of %.3g%% of what group %d owns", 100*float64(x.Empty.Size())/float64(x.Ranges.Size()), x.Group)
	case x.Lossy && !r.AcceptLoss:
		n := r.group.Seats.Size()
		return advice.Refuse("name more survivors with --from, or add --accept-loss",
			"acknowledged writes may be lost: ruling that out takes the complete logs of %d of the group's last %d members", int(n)-n.Quorum()+1, n)
	}
	if err := r.build(work); err != nil {
		return err
	}
	_, err = r.state.directory.Preview(x, time.Now().UnixMilli())
	for _, dir := range seeds {
		if err == nil {
			err = datadir.WriteSeed(dir, x.Successor, x.Base, filepath.Join(work, datadir.RowsDir))
		}
	}
	return err
}

// openSurvivor takes a node's fence, and replays a copy of its replica if it had one.
func (r *refounding) openSurvivor(dir, work string) error {
	g, home := r.group, ""
	if _, err := files.ReadFormat(dir); err == nil {
		home, dir = dir, datadir.GroupDir(dir, g.ID)
	}
	export, id, err := datadir.ReadFence(filepath.Join(dir, datadir.FenceFile), g)
	if errors.Is(err, datadir.ErrBadFence) {
		return advice.Refuse("copy it again, or "+leaveOut, "%s is corrupt, or not from a member of group %d", filepath.Join(dir, datadir.FenceFile), g.ID)
	} else if err != nil {
		return advice.Refuse(fmt.Sprintf("if it is one of nodes %v, keep it running until it has, and try again", g.Seats.Nodes), "this node has not stopped group %d: %w", g.ID, err)
	}
	if next, _, err := datadir.ReadFence(filepath.Join(dir, datadir.NextFenceFile), g); err == nil {
		r.command.Fences = append(r.command.Fences, next.Fence)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return advice.Refuse("copy it again, or "+leaveOut, "%s: %w", filepath.Join(dir, datadir.NextFenceFile), err)
	}
	x := &Survivor{Dir: dir, Node: id, copied: work, key: export.Fence.Key, group: g}
	if _, twice := r.homes[x.Node]; twice {
		return advice.Refuse("name each survivor once", "%s is another directory of node %d", dir, x.Node)
	}
	r.homes[x.Node], r.command.Fences = home, append(r.command.Fences, export.Fence)
	if len(export.Records) == 0 && !slices.Contains(g.Origin.Members.Keys(), x.key) {
		return nil // it had not joined
	}
	if x.check, err = datadir.NewMachineCheck(dir, r.state.machine); err != nil {
		return err
	}
	if err := datadir.CopyDir(filepath.Join(work, datadir.RowsDir), filepath.Join(dir, datadir.RowsDir)); err != nil {
		return err
	}
	r.state.Survivors = append(r.state.Survivors, x)
	if err = r.state.replayCopy(x, export.Records); err != nil && !errors.Is(err, datadir.ErrWrongMachine) {
		return advice.Refuse(leaveOut, "%s is unusable: %w", dir, err)
	}
	return err
}

// chooseMembers sets the new members, and returns the directories that get the state.
func (r *refounding) chooseMembers() (seeds []string, err error) {
	s, x := r.state.directory, r.command
	if x.Nodes = r.Nodes; len(x.Nodes) == 0 {
		cost := func(n *directory.Node) int {
			switch _, survives := r.homes[n.ID]; {
			case survives:
				return -1
			case n.DownSince != 0:
				return directory.MaxSeats + 2
			case slices.Contains(r.group.Seats.Nodes, n.ID):
				return directory.MaxSeats + 1
			}
			return len(n.Groups)
		}
		nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *directory.Node) bool { return n.State != directory.Active || x.Gone(r.group, n) })
		if len(nodes) < s.Head.GroupSize {
			return nil, advice.Refuse("add nodes with `tagma node add`, or give the lost ones new keys with `tagma node replace`",
				"the new group needs %d members, and only %d nodes are active and not destroyed", s.Head.GroupSize, len(nodes))
		}
		slices.SortStableFunc(nodes, func(a, b *directory.Node) int { return cost(a) - cost(b) })
		for _, n := range nodes[:s.Head.GroupSize] {
			x.Nodes = append(x.Nodes, n.ID)
		}
	}
	for _, id := range x.Nodes {
		if r.homes[id] != "" {
			seeds = append(seeds, r.homes[id])
		}
	}
	return append(seeds, r.Seeds...), x.CheckSeats(r.group, s.Node)
}

// collect decides where each of the group's ranges comes from.
func (r *refounding) collect(work string) error {
	s, g, x := r.state, r.group, r.command
	newest, err := r.newestState()
	if err != nil {
		return err
	}
	backup := &Salvaged{machine: s.machine}
	if r.Backup != "" {
		if err := backup.openBackup(r.Backup, work); err != nil {
			return err
		} else if backup.Genesis.ID() != s.Genesis.ID() || backup.protocol == protocol.Oldest {
			return advice.Refuse("name a later backup of this cluster", "%s is of another cluster, or from before its upgrade", r.Backup)
		}
	}
	if r.base = group.NewBase(g, nil, nil); newest != nil && s.State.Seq >= backup.group(g.ID).State.Seq {
		r.base = group.NewBase(g, newest, s.Newest.remains.Plane().Env())
		x.Lossy = !s.Complete() || newest.Status.Number < g.Status.Number || len(r.base.Missing) > 0
	}
	for i, saved := range backup.Survivors {
		if slices.Equal(r.base.Missing.Without(backup.Groups[i].ranges), r.base.Missing) {
			continue
		}
		r.saved = append(r.saved, saved)
		if _, err := saved.openStore(s.Genesis); err != nil {
			return err
		}
		x.Restored = x.Restored.Union(r.base.Take(saved.remains.Plane().State(), saved.remains.Plane().Env()))
	}
	x.Ranges, x.Opened, x.Empty = r.base.Ranges, r.base.Opened, r.base.Missing
	return nil
}

// newestState merges the survivors' logs, and returns nil if they give no state.
func (r *refounding) newestState() (*group.State, error) {
	s := r.state
	if len(s.Survivors) == 0 {
		return nil, nil
	}
	err := s.merge()
	if errors.Is(err, host.ErrNoState) || err == nil && s.State.Seq == 0 && !s.Complete() {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if err := s.Newest.remains.Check(); err != nil {
		return nil, advice.Refuse(leaveOut, "the rows of %s are corrupt: %w", s.Newest.Dir, err)
	}
	return s.Newest.remains.Plane().State(), nil
}

// build writes the new group's store.
func (r *refounding) build(work string) (err error) {
	x := &Survivor{Dir: work, copied: work, check: &datadir.MachineCheck{}, group: &directory.Group{ID: r.group.Successor, Origin: directory.Origin{Members: r.group.Seats.Members}}}
	defer func() { err = errors.Join(err, x.close()) }()
	if _, err := x.openStore(r.state.Genesis); err != nil {
		return err
	}
	sources := slices.Concat(r.state.Survivors, r.saved)
	m, err := r.Revisions.bumper(r.state.machine, sources)
	if err != nil {
		return err
	}
	err = x.remains.Plane().Fill(r.base, r.state.directory.Policy, r.command.Lossy)
	for _, source := range sources {
		err = cmp.Or(err, source.rows.Err()) // a failed read ends a scan silently
	}
	if b := r.Revisions.Bump(r.command.Lossy, time.Now()); err == nil && m != nil && b != (machine.Bump{}) {
		err = x.remains.Plane().Bump(m, b, r.state.directory.Protocol())
	}
	if err == nil {
		r.command.Base, err = x.flushSealed()
	}
	return err
}
