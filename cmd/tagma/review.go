package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/wire"
)

// reviewTimeout is short, because a signer may have no network.
const reviewTimeout = 3 * time.Second

// Whether a proposal can still be submitted.
const (
	proposalCurrent   = "current"
	proposalOutdated  = "outdated"
	proposalSubmitted = "submitted"
	proposalUnchecked = "unchecked" // the cluster was not asked, or has not answered
)

// review is what a proposal means for the cluster as it is now.
type review struct {
	Standing       string        `json:"standing"`
	FaultTolerance health.Impact `json:"fault_tolerance"`
}

func (a *app) reviewFlags(cmd *cobra.Command) {
	a.adminFlags(cmd, reviewTimeout)
	cmd.Flags().Bool("offline", false, "do not ask the cluster; use the state last recorded in the directory")
}

// reviewProposal compares a proposal with the cluster of the identity in dir: with its
// current directory if it answers, and otherwise with the one that dir has recorded.
func (a *app) reviewProposal(cmd *cobra.Command, p *directory.Proposal, dir string) (review, error) {
	r := review{proposalUnchecked, health.Impact{Effects: []string{}, Warnings: []string{}}}
	if a.timeout <= 0 {
		return r, usage("use a duration such as 5s, or --offline", "--timeout %v is not positive", a.timeout)
	}
	g, known, err := files.ReadKnown(dir)
	if err != nil || g.ID() != p.Cluster {
		r.FaultTolerance.Warnings = []string{"The effect on fault tolerance is unknown; name a directory of the proposal's cluster with --dir."}
		return r, nil
	}
	_, founds := p.Command.(*directory.Rebuild) // it follows no command, and its cluster is lost
	s, current := known.Snapshot, false
	if offline, _ := cmd.Flags().GetBool("offline"); !offline && !founds {
		s, current = a.newestDirectory(cmd.Context(), dir, s)
	}
	doubt := ""
	switch last := s.Head.LastCommand; {
	case founds:
	case last == p.Digest():
		r.Standing = proposalSubmitted
		return r, nil
	case last != p.Previous && (current || p.Previous == wire.Digest{}):
		r.Standing = proposalOutdated
		return r, nil
	case last != p.Previous:
		doubt = "The proposal does not follow the last command recorded in " + dir + ": it is outdated, or that record is, and then these effects may be wrong. Run `tagma status` with that directory when the cluster is reachable."
	case current:
		r.Standing = proposalCurrent
	}
	if r.FaultTolerance, err = health.ImpactOf(cmd.Context(), s, p.Command); err != nil {
		r.FaultTolerance.Warnings = []string{"The effect on fault tolerance is unknown, because the command would be refused: " + oneLine(err.Error())}
	}
	if doubt != "" {
		r.FaultTolerance.Warnings = append(r.FaultTolerance.Warnings, doubt)
	}
	return r, admin.Interrupted(cmd.Context())
}

// newestDirectory returns the best directory that it can get within the timeout, and
// whether a quorum has confirmed that it is the current one.
func (a *app) newestDirectory(ctx context.Context, dir string, recorded *directory.Snapshot) (_ *directory.Snapshot, current bool) {
	conn, err := admin.Open(a.routing.apply(client.Options{Dir: dir, Timeout: a.timeout}))
	if err != nil {
		return recorded, false
	}
	defer conn.Close()
	s, warning, err := conn.View(ctx)
	if err != nil { // such as a key that is not registered yet
		return recorded, false
	}
	if !files.Exists(dir, files.FormatFile) { // a node keeps its own history
		_ = conn.SaveHistory(dir) // the directory may be read-only
	}
	return s, warning == ""
}

// rebuildImpact compares the new cluster in a proposal file with the old one, as an
// operator's directory has recorded it, or else as it was founded.
func rebuildImpact(path, operator string, old *client.Genesis) (health.Impact, error) {
	p, err := admin.ReadProposal(path)
	if err != nil {
		return health.Impact{}, err
	}
	g, known, err := files.ReadKnown(operator)
	if err != nil || g.ID() != old.ID() {
		if known, err = files.FirstDirectory(old, nil); err != nil {
			return health.Impact{}, err
		}
	}
	return health.ImpactOf(context.Background(), known.Snapshot, p.Command)
}

var standingText = map[string]string{
	proposalCurrent:   "current: no command was submitted since it was written",
	proposalOutdated:  "OUTDATED: a command was submitted after it was written",
	proposalSubmitted: "ALREADY SUBMITTED",
	proposalUnchecked: "not confirmed by the cluster",
}

func effectLines(i health.Impact) (lines []string) {
	for _, text := range i.Effects {
		lines = append(lines, "fault tolerance: "+text)
	}
	return lines
}

func warningLines(i health.Impact) (lines []string) {
	for _, text := range i.Warnings {
		lines = append(lines, "WARNING: "+text)
	}
	return lines
}
