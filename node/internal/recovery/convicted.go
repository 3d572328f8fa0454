package recovery

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// convictedHosts returns the addresses of the hosts that have lied, and that operators have not let back in. Without
// the later records, the restore of an older backup would bring back a liar that was convicted, or even removed, since.
func (s firstState) convictedHosts() map[string]bool {
	convicted, settled := map[string]bool{}, map[wire.Digest]bool{}
	for _, x := range s.Directory.Convictions() {
		settled[x.Proof] = !x.Stands()
	}
	for _, d := range append([]*directory.Snapshot{s.Directory}, s.laterDirectories()...) {
		open := slices.DeleteFunc(d.Convictions(), func(x *directory.Conviction) bool { return settled[x.Proof] })
		for _, x := range open {
			convicted[x.Address] = !slices.ContainsFunc(d.Nodes, func(n *directory.Node) bool { return n.Address == x.Address && n.State != directory.Removed })
		}
		for _, x := range open {
			if x.Stands() {
				convicted[x.Address], convicted[d.Node(x.Node).Address] = true, true
			}
		}
	}
	return convicted
}

// pardonAdvice names all hosts at once, because each attempt reads the whole backup again.
func (l *layout) pardonAdvice() string {
	var flags []string
	for _, address := range l.convicted {
		flags = append(flags, "--pardon", address)
	}
	if l.rehearsal {
		return "use other hosts, or add `" + shell.Line(flags...) + "` if you will not start the rehearsal's nodes"
	}
	return "use other hosts, or repair or reinstall the convicted ones and add `" + shell.Line(flags...) + "`"
}

// excludeConvicted leaves out the convicted hosts, and refuses if the operator has named one.
func (l *layout) excludeConvicted(pardoned []string) error {
	convicted := l.state.convictedHosts()
	for _, address := range pardoned {
		if !convicted[address] {
			return advice.Usage("give the address that `tagma node ls` showed for a convicted node", "--pardon names %s, which is not convicted", address)
		}
	}
	next := "delete its old directory"
	if l.rehearsal {
		next = "keep its old directory, which belongs to the real cluster"
	}
	if err := l.editHosts("--pardon", pardoned, func(h *newHost) {
		convicted[h.Address] = false
		l.note("warning: %s was convicted of lying, and is pardoned; %s", h.Address, next)
	}); err != nil {
		return err
	}
	for _, h := range l.hosts {
		if convicted[h.Address] && (!l.migration || !l.state.holdsReplicas(h.Address)) {
			l.convicted = append(l.convicted, h.Address)
			l.note("left out %s, which is convicted of lying", h.Address)
		}
	}
	if l.named && l.convicted != nil {
		return advice.Refuse(l.pardonAdvice(), "a host that is convicted of lying cannot be a node of the new cluster: %s", listAddresses(l.convicted))
	}
	l.hosts = slices.DeleteFunc(l.hosts, func(h newHost) bool { return slices.Contains(l.convicted, h.Address) })
	return nil
}

// holdsReplicas reports whether the node at an address is a member of a group.
func (s firstState) holdsReplicas(address string) bool {
	return slices.ContainsFunc(s.Directory.Nodes, func(n *directory.Node) bool { return n.Address == address && len(n.Groups) > 0 })
}

// noteLaterConvictions warns of the records that only a later directory has. The new cluster cannot take them from
// there: every host must arrive at the same first state, also one that has only the backup.
func (l *layout) noteLaterConvictions() {
	kept := l.state.Directory.Convictions()
	var lost []string
	for _, d := range l.state.laterDirectories() {
		for _, x := range d.Convictions() {
			if !slices.Contains(lost, x.Address) && !slices.ContainsFunc(kept, func(y *directory.Conviction) bool { return y.Proof == x.Proof }) {
				lost = append(lost, x.Address)
			}
		}
	}
	if lost != nil {
		l.note("warning: the new cluster has no record or proof of the later conviction of %s; run `tagma evidence export` if the old cluster still runs, or keep its nodes' directories or a later backup", listAddresses(lost))
	}
}

// distrust marks the replicas of a group that a directory convicts, and reports whether any is new. Such a replica
// vouches for no state, and its log does not show that no write is lost. What quorums have signed in it still counts.
func distrust(replicas []*replica, group uint64, d *directory.Snapshot) (marked bool) {
	for _, r := range replicas {
		lied := d.Forfeits(r.report.Node, group) || slices.ContainsFunc(d.Convictions(), func(x *directory.Conviction) bool { return x.Key == r.key && x.Takes(group) })
		marked, r.report.Convicted = marked || lied && !r.report.Convicted, r.report.Convicted || lied
	}
	return marked
}
