package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/restore"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/workcopy"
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
	// Anchor, unless it is nil, refuses a Backup that was not taken after it.
	Anchor *client.TrustAnchor
	// Identities are the files with the age keys for an encrypted backup.
	Identities []string
	// Nodes are the new members. Nil chooses the survivors, and spreads the others over organisations and zones.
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
	// OnUnproven, unless it is nil, is called if the survivors' state is used although they could have made it up.
	OnUnproven func()
	// OnTableNote, unless it is nil, learns what changes in DynamoDB's tables that come from the backup.
	OnTableNote func(text string)
	// OnBump, unless it is nil, learns how the revisions jump. The warning is empty unless a jump may be missing for lack of the machine.
	OnBump func(b machine.Bump, warning string)
}

// RecoverGroup writes the first state of a condemned group's replacement as seeds, and
// returns the proposal that founds the group on it.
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
	x := &refounding{GroupRecovery: r, genesis: conn.Genesis(), machine: m, directory: s, group: g,
		command: &directory.Refound{Group: g.ID, Successor: g.Successor, Destroyed: r.Destroyed, Lossy: true}}
	if err := scratch.With(filepath.Join(places[0], datadir.SeedsDir), func(work string) error { return x.run(ctx, work) }); err != nil {
		return nil, err
	}
	return admin.ProposalText(conn.Propose(s, x.command, admin.ProposalLifetime)), nil
}

// refounding is the writer of a condemned group's replacement.
type refounding struct {
	GroupRecovery
	genesis   *client.Genesis
	machine   machine.Machine
	directory *directory.Snapshot // the cluster's current one
	group     *directory.Group
	survivors *fenced
	saved     []*workcopy.Store  // the open stores of the backup
	tables    restore.TableEdits // of what comes from there
	successor *salvage.Successor
	command   *directory.Refound
}

// sources returns the open stores that the new one is filled from.
func (r *refounding) sources() []*workcopy.Store { return append(r.survivors.stores(), r.saved...) }

func (r *refounding) run(ctx context.Context, work string) error {
	r.survivors = &fenced{genesis: r.genesis, group: r.group, machine: r.machine, homes: map[int]string{}}
	defer func() {
		for _, x := range r.sources() {
			x.Release()
		}
	}()
	for i, dir := range r.Survivors {
		if err := r.survivors.add(dir, filepath.Join(work, strconv.Itoa(i))); err != nil {
			return err
		}
	}
	x := r.command
	x.Fences = r.survivors.fences
	if err := x.CheckFenced(r.group, auth.Ed25519{}); err != nil {
		return err
	}
	seeds, err := r.chooseMembers()
	if err != nil {
		return err
	} else if len(seeds) == 0 {
		return advice.Refuse("name a new member's directory, or one from which you will copy it there, with --seed", "none of the new members %v would get the recovered state", x.Nodes)
	}
	if err := r.collect(ctx, filepath.Join(work, "backup")); err != nil {
		return err
	}
	accepted := directory.Concessions{AcceptLoss: r.AcceptLoss, AcceptEmpty: r.AcceptEmpty}
	switch err := accepted.Allow(r.successor.Attestation()); {
	case errors.Is(err, directory.ErrEmpty):
		return advice.Refuse("name more survivors with --from or a backup with --backup, or give those keyspaces up with --accept-empty",
			"there is no copy of %.3g%% of what group %d owns%s", 100*float64(x.Empty.Size())/float64(x.Ranges.Size()), x.Group, because(r.survivors.lost))
	case err != nil:
		n := r.group.Seats.Size()
		return advice.Refuse("name more survivors with --from, or add --accept-loss",
			"acknowledged writes may be lost, and with them changes of users and roles: ruling that out takes the complete logs of %d of the group's last %d members%s", salvage.LogsNeeded(n), n, because(r.survivors.lost))
	}
	if err := r.build(work); err != nil {
		return err
	}
	_, err = r.directory.Preview(x, time.Now().UnixMilli())
	for _, dir := range seeds {
		if err == nil {
			err = datadir.WriteSeed(dir, x.Successor, x.Base, filepath.Join(work, datadir.RowsDir))
		}
	}
	return err
}

// chooseMembers sets the new members, and returns the directories that get the state.
func (r *refounding) chooseMembers() (seeds []string, err error) {
	s, x := r.directory, r.command
	if x.Nodes = r.Nodes; len(x.Nodes) == 0 {
		seating, survivors := salvage.NewSeating(s, x.Destroyed), slices.Collect(maps.Keys(r.survivors.homes))
		for _, wanted := range []func(*directory.Node) bool{ // from the nodes most likely to run to the least
			func(n *directory.Node) bool {
				return slices.Contains(survivors, n.ID) || n.DownSince == 0 && !slices.Contains(r.group.Seats.Nodes, n.ID)
			},
			func(n *directory.Node) bool { return n.DownSince == 0 },
			func(*directory.Node) bool { return true },
		} {
			x.Nodes = seating.Fill(x.Nodes, seating.Candidates(r.group, wanted), survivors)
		}
		if len(x.Nodes) < s.Head.GroupSize {
			return nil, advice.Refuse("add nodes with `tagma node add`, or give the lost ones new keys with `tagma node replace`",
				"the new group needs %d members, and only %d nodes are active and not destroyed", s.Head.GroupSize, len(x.Nodes))
		}
	}
	for _, id := range x.Nodes {
		if r.survivors.homes[id] != "" {
			seeds = append(seeds, r.survivors.homes[id])
		}
	}
	return append(seeds, r.Seeds...), x.CheckSeats(r.group, s.Node)
}

// collect decides where each of the group's ranges comes from.
func (r *refounding) collect(ctx context.Context, work string) error {
	g, x := r.group, r.command
	distrust(r.survivors.replicas, g.ID, r.directory)
	own, err := r.survivors.state()
	if err != nil {
		return err
	}
	saved := &workcopy.State{}
	if r.Backup != "" {
		reader := backup.Reader{Machine: r.machine, Identities: r.Identities, Anchor: r.Anchor, FewCopies: true}
		if saved, err = reader.Open(ctx, r.Backup)(work); err != nil {
			return err
		} else if saved.Genesis.ID() != r.genesis.ID() || !protocol.Has(saved.Protocol, protocol.Directory) {
			return advice.Refuse("name a later backup of this cluster", "%s is of another cluster, or from before its upgrade", r.Backup)
		}
	}
	if own.Usable() && own.Remains.Executed() < saved.Part(g.ID).State.Seq {
		own = salvage.Recovered{}
	} else if r.survivors.unproven && r.OnUnproven != nil {
		r.OnUnproven()
	}
	s := salvage.NewSuccessor(r.directory, g, own)
	if r.Backup != "" { // it has all that is missing
		if r.tables, err = restore.EditTables(ctx, saved, s.Missing); err != nil {
			return err
		}
	}
	for _, p := range saved.Parts {
		if !s.Lacks(p.Ranges) {
			continue
		}
		r.saved = append(r.saved, p.Store)
		if err := p.Store.Open(); err != nil {
			return err
		}
		s.Restore(p.Store.Remains)
	}
	r.successor = s
	x.Ranges, x.Opened, x.Empty, x.Restored, x.Lossy = s.Ranges, s.Opened, s.Missing, s.Restored, s.Lossy
	return nil
}

// build writes the new group's store.
func (r *refounding) build(work string) (err error) {
	x := &workcopy.Store{Origin: work, Dir: work, Genesis: r.genesis, Check: &datadir.MachineCheck{},
		Group: &directory.Group{ID: r.group.Successor, Origin: directory.Origin{Members: r.group.Seats.Members}}}
	defer func() { err = errors.Join(err, x.Close()) }()
	if err := x.Open(); err != nil {
		return err
	}
	out := x.Output(r.directory, r.sources())
	m := machineOf(r.machine, r.sources()...)
	out.Logins, _ = m.(salvage.LoginEnder)
	out.Leases, _ = m.(salvage.LeaseRestarter)
	plan, err := r.Revisions.plan(r.machine, r.Revisions.Bump(r.successor.Lossy, time.Now()), r.sources()...)
	if err != nil {
		return err
	} else if r.OnBump != nil {
		r.OnBump(plan.Bump, plan.warning)
	}
	out.Bump, out.Bumper = plan.Bump, plan.bumper
	out.Edit = func(p host.Plane) error { return r.tables.Apply(p, r.successor.Restored) }
	if r.OnTableNote != nil {
		for _, note := range r.tables.Notes {
			r.OnTableNote(note)
		}
	}
	r.command.Base, err = r.successor.Write(out)
	return err
}
