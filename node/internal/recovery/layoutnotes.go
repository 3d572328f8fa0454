package recovery

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// shownAddresses bounds those of one note.
const shownAddresses = 8

// keptHost is what the state itself records of an address, which directory.Inherit passes on.
type keptHost struct {
	units   int
	drained bool
}

func (s firstState) keptAt() map[string]keptHost {
	kept := map[string]keptHost{}
	for _, n := range s.Directory.Nodes {
		if n.State != directory.Removed {
			kept[n.Address] = keptHost{s.Directory.Capacity(n.ID).Units, n.Drained()}
		}
	}
	return kept
}

func listAddresses(addresses []string) string {
	text := strings.Join(addresses[:min(len(addresses), shownAddresses)], ", ")
	if more := len(addresses) - shownAddresses; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// noteNewIDs names the hosts that get another directory than the operator may expect.
func (l *layout) noteNewIDs() {
	var moved []string
	for _, h := range l.hosts {
		if h.ID != h.former {
			moved = append(moved, fmt.Sprintf("%s is node %d", h.Address, h.ID))
		}
	}
	if moved != nil {
		l.note("the nodes are numbered in another order, because IDs have no gaps and the first %d form group 0; give each host the directory for its address: %s", len(l.seats[0]), listAddresses(moved))
	}
}

// noteUnknownHosts warns of the restrictions that no address has carried over.
func (l *layout) noteUnknownHosts() {
	var zones, organisations bool
	var noZone, noOrganisation, unrestricted, ineligible []string
	for _, n := range l.state.Directory.Nodes {
		if n.State != directory.Removed {
			zones, organisations = zones || n.Zone != "", organisations || n.Organisation != ""
		}
		if n.State != directory.Removed && !n.Eligible && !slices.ContainsFunc(l.hosts, func(h newHost) bool { return h.Address == n.Address }) {
			ineligible = append(ineligible, n.Address)
		}
	}
	for _, h := range l.hosts {
		if zones && !h.known && h.Zone == "" {
			noZone = append(noZone, h.Address)
		}
		if organisations && !h.known && h.Organisation == "" {
			noOrganisation = append(noOrganisation, h.Address)
		}
		if !h.known && !h.Ineligible {
			unrestricted = append(unrestricted, h.Address)
		}
	}
	if noZone != nil {
		l.note("warning: the old cluster had zones, but none is known for %s, so a zone's outage may stop a group; write --node HOST:PORT@ZONE, or give each --part a zone", listAddresses(noZone))
	}
	if noOrganisation != nil {
		l.note("warning: the old cluster had organisations, but none is known for %s, so one of them may get too many seats; add --organisation HOST:PORT=NAME, or give each --part one", listAddresses(noOrganisation))
	}
	if ineligible != nil && unrestricted != nil {
		l.note("warning: the old cluster kept %s out of group 0, but the new addresses %s are eligible for it; add --ineligible HOST:PORT for any that must stay out",
			listAddresses(ineligible), listAddresses(unrestricted))
	}
}

// noteRealAddresses warns of a rehearsal's nodes that would compete with real ones for their ports.
func (l *layout) noteRealAddresses() {
	if !l.rehearsal {
		return
	}
	var shared []string
	last := l.state.lastAt()
	for _, h := range l.hosts {
		if _, known := last[h.Address]; known {
			shared = append(shared, h.Address)
		}
	}
	if shared != nil {
		l.note("warning: this rehearsal has the real cluster's addresses %s; do not start it on the real hosts, but create or propose one for other hosts, with --node HOST:PORT for each node", listAddresses(shared))
	}
}

// approvedNotes repeats that warning for whoever installs a proposal, who may not have written it.
func (s firstState) approvedNotes(g *client.Genesis) []string {
	l := &layout{state: s, rehearsal: g.Recovered.Rehearsal}
	for _, n := range g.Nodes {
		l.hosts = append(l.hosts, newHost{GenesisNode: n})
	}
	l.noteRealAddresses()
	return l.notes
}

// command returns a command for the new cluster. In a rehearsal, the default directory is still the real cluster's.
func (l *layout) command(words ...string) string {
	line := "tagma " + shell.Line(words...)
	if l.rehearsal {
		line += " --dir REHEARSAL-DIR"
	}
	return line
}

// noteUninherited names the commands that repeat what the new cluster's first directory will lack.
func (l *layout) noteUninherited() {
	kept := l.state.keptAt()
	for _, h := range l.hosts {
		if h.drained && !kept[h.Address].drained {
			l.note("warning: %s was drained and starts without a seat, but the new cluster does not know that; once it runs, run `%s`", h.Address, l.command("node", "drain", strconv.Itoa(h.ID)))
		}
	}
}
