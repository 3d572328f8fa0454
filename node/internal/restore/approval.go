package restore

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// writeProposal writes the file of --propose, for the operators to sign.
func (x *keyspaceRestore) writeProposal(ctx context.Context, s *directory.Snapshot, c directory.Command) error {
	return admin.WriteProposal(ctx, x.Propose, x.cluster.Conn.Propose(s, c, admin.ProposalLifetime))
}

// signedProposal returns a proposal that is ready to be submitted, and changes nothing. The signatures
// come from the files of --proposal or, if one operator is enough, from this operator's key.
func (d *stagedDriver) signedProposal(s *directory.Snapshot) (p *directory.Proposal, err error) {
	if len(d.Proposals) > 0 {
		p, err = d.readSigned()
	} else {
		p, err = d.signAlone(s, d.stageCommand())
	}
	if err != nil {
		return nil, err
	}
	return p, d.cluster.Conn.Check(s, p)
}

// readSigned needs no --yes, because the operators have signed a text that says what is deleted.
func (d *stagedDriver) readSigned() (*directory.Proposal, error) {
	p, err := admin.ReadProposal(d.Proposals...)
	if err != nil {
		return nil, err
	}
	return p, d.checkSigned(p.Command)
}

// notThisRestore is the error for a signed command that has other rows or another target than this run.
func (x *keyspaceRestore) notThisRestore() error {
	return advice.Refuse("give the same backup and names as with --propose; in a series, name the backup itself; propose again if users or logins have changed", "%s was written for another restore", x.Proposals[0])
}

func (x *keyspaceRestore) signAlone(s *directory.Snapshot, c directory.Command) (*directory.Proposal, error) {
	if s.Head.Threshold > 1 {
		return nil, advice.Refuse("add --propose FILE, have them run `tagma proposal sign`, and repeat the command with --proposal FILE", "a restore needs the signatures of %d operators", s.Head.Threshold)
	}
	if err := x.requireConsent(); err != nil {
		return nil, err
	}
	return x.cluster.Conn.Approve(s, c, x.cluster.Conn.Key())
}

// requireConsent refuses, unless --yes was given, a restore that can lose data or give access.
func (x *keyspaceRestore) requireConsent() error {
	cluster := x.cluster.Conn.Genesis().ID()
	destroysData := !x.wasEmpty
	isForeign := x.command.Cluster != cluster
	// A custom machine may have no rights.
	returnsRights := x.result.Rights != "" && x.plan.kind == machineid.KeyValue && !x.RestoreAccess
	switch {
	case x.Replace:
		return nil
	case destroysData:
		return x.askToConfirm(cluster)
	case isForeign:
		return advice.Usage("compare that with the cluster that you expect, and add --yes", "backup %s is of cluster %s, and this is %s%s", x.result.Backup, x.command.Cluster, cluster, x.rightsClause("; it includes "))
	case returnsRights:
		return advice.Usage("add --yes, which also replaces anything written meanwhile, and repeat the later changes of users afterwards",
			"%s is empty, and backup %s of %s brings back %s, even if revoked since", x.targetName(), x.result.Backup, x.command.Taken, x.result.Rights)
	}
	return nil
}

// askToConfirm says whom the restore would let in, and what it would destroy. The same --yes admits the
// backup of another cluster, so it says that too. The deletion comes last, because the next step refers to it.
func (x *keyspaceRestore) askToConfirm(cluster wire.Digest) error {
	sentences := []string{fmt.Sprintf("this restores backup %s of %s%s", x.result.Backup, x.command.Taken, x.rightsClause(", and with it "))}
	if x.result.Rights != "" && x.RestoreAccess {
		sentences = append(sentences, "To keep the present users and roles instead, leave out --restore-access")
	}
	if x.command.Cluster != cluster {
		sentences = append(sentences, fmt.Sprintf("The backup is of cluster %s, and this is %s", x.command.Cluster, cluster))
	} else if later := x.result.LaterBackup; later != 0 {
		sentences = append(sentences, "The cluster has recorded a later backup, of "+time.UnixMilli(later).UTC().Format(time.RFC3339))
	}
	if x.result.Uncompared != nil {
		sentences = append(sentences, "The backup may equal the present data: the two were not compared, because "+causeOf(x.result.Uncompared))
	}
	sentences = append(sentences, fmt.Sprintf("The %s has data, which the restore deletes for good with all its history once all rows of the backup have arrived", x.targetName()))
	return advice.Usage("choose another name with --as, or add --yes", "%s", strings.Join(sentences, ". "))
}

// rightsClause is empty if no right returns.
func (x *keyspaceRestore) rightsClause(lead string) string {
	if x.result.Rights == "" {
		return ""
	}
	return lead + x.result.Rights
}
