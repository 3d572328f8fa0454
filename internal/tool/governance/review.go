package governance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// Whether a proposal can still be submitted.
const (
	Current   = "current"
	Outdated  = "outdated"
	Submitted = "submitted"
	Unchecked = "unchecked" // the cluster was not asked, or has not answered
)

// Review is what a proposal means for the cluster as it is now.
type Review struct {
	Standing       string        `json:"standing"`
	FaultTolerance health.Impact `json:"fault_tolerance"`
}

// Reviewer says how a proposal is compared with its cluster.
type Reviewer struct {
	Client  client.Options // it needs a Timeout; without a Dir, the reviewed directory connects
	Offline bool           // do not ask the cluster
	// Show, unless it is nil, gets the review before Sign asks an SSH agent.
	Show func(Review) error
}

// Review compares a proposal with the cluster of the identity in dir: with its
// current directory if it answers, and otherwise with the one that dir has recorded.
func (v Reviewer) Review(ctx context.Context, p *directory.Proposal, dir string) (Review, error) {
	r := Review{Unchecked, health.Impact{Effects: []string{}, Warnings: []string{}}}
	if v.Client.Timeout <= 0 {
		return r, advice.Usage("use a duration such as 5s, or --offline", "--timeout %v is not positive", v.Client.Timeout)
	}
	g, known, err := files.ReadKnown(dir)
	if err != nil || g.ID() != p.Cluster {
		r.FaultTolerance.Warnings = []string{"The effect on fault tolerance is unknown; name a directory of the proposal's cluster with --dir."}
		return r, nil
	}
	founds := entryOf(p.Command).founds // it follows no command, and its cluster is lost
	s, current := known.Snapshot, false
	if !v.Offline && !founds {
		s, current = v.newestDirectory(ctx, dir, s)
	}
	doubt := ""
	switch last := s.Head.LastCommand; {
	case founds:
	case last == p.Digest():
		r.Standing = Submitted
		return r, nil
	case last != p.Previous && (current || p.Previous == wire.Digest{}):
		r.Standing = Outdated
		return r, nil
	case last != p.Previous:
		doubt = "The proposal does not follow the last command recorded in " + dir + ": it is outdated, or that record is, and then these effects may be wrong. Run `tagma status` with that directory when the cluster is reachable."
	case current:
		r.Standing = Current
	}
	if s.Redacted {
		r.FaultTolerance.Warnings = []string{"The effect on fault tolerance is unknown to a confined client key; name an operator's directory with --dir."}
	} else if r.FaultTolerance, err = impactOf(ctx, s, p.Command); err != nil {
		r.FaultTolerance.Warnings = []string{"The effect on fault tolerance is unknown, because the command would be refused: " + health.OneLine(err.Error())}
	}
	if doubt != "" {
		r.FaultTolerance.Warnings = append(r.FaultTolerance.Warnings, doubt)
	}
	for _, o := range foundingOperators(p) {
		if known.Key(o.Key).Retired {
			r.FaultTolerance.Warnings = append(r.FaultTolerance.Warnings, fmt.Sprintf("Operator %q was removed, and returns in the new cluster.", o.Name))
		}
	}
	return r, admin.Interrupted(ctx)
}

// foundingOperators returns those of the cluster that p founds, or nil.
func foundingOperators(p *directory.Proposal) []directory.Operator {
	if x, ok := p.Command.(*directory.Rebuild); ok {
		return x.Operators
	}
	return nil
}

// newestDirectory returns the best directory that it can get within the timeout, and
// whether a quorum has confirmed that it is the current one.
func (v Reviewer) newestDirectory(ctx context.Context, dir string, recorded *directory.Snapshot) (_ *directory.Snapshot, current bool) {
	v.Client.Dir = cmp.Or(v.Client.Dir, dir)
	conn, err := admin.Open(v.Client)
	if err != nil {
		return recorded, false
	}
	defer conn.Close()
	s, warning, err := conn.View(ctx)
	if err != nil { // such as a key that is not registered yet
		return recorded, false
	}
	conn.Remember(dir)
	return s, warning == ""
}

// RebuildImpact compares the new cluster in a proposal file with the old one, as an
// operator's directory has recorded it, or else as it was founded.
func RebuildImpact(path, operator string, old *client.Genesis) (health.Impact, error) {
	p, err := admin.ReadProposal(path)
	if err != nil {
		return health.Impact{}, err
	}
	known, err := lastKnown(operator, old)
	if err != nil {
		return health.Impact{}, err
	}
	return impactOf(context.Background(), known.Snapshot, p.Command)
}

// PlacementImpact is RebuildImpact for the groups of a cluster that has been created.
func PlacementImpact(created *client.Genesis, operator string, old *client.Genesis) (health.Impact, error) {
	f, err := files.Founding(created)
	if err != nil {
		return health.Impact{}, err
	}
	known, err := lastKnown(operator, old)
	if err != nil {
		return health.Impact{}, err
	}
	return impactOf(context.Background(), known.Snapshot, &directory.Rebuild{Nodes: f.Nodes, Groups: f.Groups, Operators: known.Head.Operators, Threshold: known.Head.Threshold})
}

// lastKnown returns the directory that an operator has recorded of a cluster, or else the first.
func lastKnown(operator string, cluster *client.Genesis) (*directory.Copy, error) {
	if g, known, err := files.ReadKnown(operator); err == nil && g.ID() == cluster.ID() {
		return known, nil
	}
	return files.FirstDirectory(cluster, nil)
}

// Sign adds the operator's signature to p, unless it knows that p cannot be submitted.
func (v Reviewer) Sign(ctx context.Context, p *directory.Proposal, keys admin.Keys) (Review, error) {
	signer, err := keys.OperatorSigner(nil) // an offline directory may not know that its key was added
	if err != nil {
		return Review{}, err
	}
	dir := keys.OperatorDir()
	g, known, err := files.ReadKnown(dir)
	if err != nil {
		return Review{}, advice.Refuse("install the cluster's genesis with `tagma adopt`", "%v", err)
	}
	founds := entryOf(p.Command).founds // its backup may be older than the last restore
	switch use := admin.KeyUse(dir, known, signer.Public()); {
	case g.ID() != p.Cluster && (!founds || !slices.Contains(files.ReadLineage(g, dir).Clusters(), p.Cluster)):
		return Review{}, advice.Refuse("sign with an operator of that cluster; after a recovery, first run `tagma status` with this directory", "the proposal is for cluster %s, and %s belongs to cluster %s", p.Cluster, dir, g.ID())
	case use.Role != directory.OperatorKey || use.Retired && !reinstates(p, signer.Public()):
		return Review{}, advice.Refuse("name the operator directory with --operator", "the key in %s is not an operator key of this cluster", dir)
	case time.Now().UnixMilli() > p.Expires:
		return Review{}, advice.Refuse("propose it again", "the proposal has expired")
	}
	if signer.InAgent() { // which is asked for nothing but the signature
		v.Client.Dir = clientOf(keys, g.ID())
		v.Offline = v.Offline || v.Client.Dir == ""
	}
	r, err := v.Review(ctx, p, dir)
	switch {
	case err != nil:
		return Review{}, err
	case r.Standing == Submitted:
		return Review{}, advice.Refuse("", "the proposal was already submitted, and needs no more signatures")
	case r.Standing == Outdated:
		return Review{}, advice.Refuse("propose it again", "the proposal is outdated: a command was submitted after it was written")
	}
	if err := refuseRevoked(p, dir); err != nil {
		return Review{}, err
	}
	if signer.InAgent() && v.Show != nil {
		if err := v.Show(r); err != nil {
			return Review{}, err
		}
	}
	p.Sign(signer)
	return r, signer.Err()
}

// clientOf returns the client directory among keys if it belongs to a cluster, and otherwise "".
func clientOf(keys admin.Keys, cluster wire.Digest) string {
	if dir, g, _, err := files.ReadClient(keys.Dir); err == nil && g.ID() == cluster && !keys.LacksClient() {
		return dir
	}
	return ""
}

// reinstates reports whether p founds a cluster with a removed operator's key. refuseRevoked allows
// that only if the others are too few, and the backup would then be lost without this signature.
func reinstates(p *directory.Proposal, key auth.PublicKey) bool {
	return slices.ContainsFunc(foundingOperators(p), func(o directory.Operator) bool { return o.Key == key })
}

// refuseRevoked refuses a new cluster with keys whose revocation dir has recorded.
func refuseRevoked(p *directory.Proposal, dir string) error {
	x, ok := p.Command.(*directory.Rebuild)
	if !ok {
		return nil
	}
	records, err := files.ReadRecords(p.Cluster, dir)
	if err != nil {
		return err
	}
	const next = "propose it again, and give --operator that directory or a copy without its " + files.KeyFile
	var names []string
	for _, c := range x.Clients {
		if records.Retired(c.Key) {
			names = append(names, c.Name)
		}
	}
	if names != nil {
		return advice.Refuse(next, "the new cluster would admit the clients %q, whose keys %s records as revoked", names, dir)
	}
	approvers := records.Approvers(x.Operators, x.Threshold)
	for _, o := range x.Operators {
		if !slices.Contains(approvers, o) {
			return advice.Refuse(next, "the new cluster would have the operator %q, whom %s records as removed", o.Name, dir)
		}
	}
	return nil
}
