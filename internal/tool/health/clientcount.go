package health

import (
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// outgrowsReleases reports whether a command takes the policy beyond what programs of earlier releases can read.
func (p Preview) outgrowsReleases() bool {
	return len(p.Before.Policy.Clients) <= directory.MaxPrincipals && len(p.After.Policy.Clients) > directory.MaxPrincipals
}

// CheckClientCount refuses the first command that would stop those programs.
func (p Preview) CheckClientCount() error {
	if !p.outgrowsReleases() {
		return nil
	}
	return advice.Refuse("replace all such programs, and then repeat the command with --force",
		"the cluster would have %d client keys, and clients, gateways and commands of release v0.5 or earlier stop working above %d", len(p.After.Policy.Clients), directory.MaxPrincipals)
}

// CompareClients tells the signers of such a command.
func (i *Impact) CompareClients(p Preview) {
	if p.outgrowsReleases() {
		i.warn("With more than %d client keys, clients, gateways and commands of release v0.5 or earlier stop working.", directory.MaxPrincipals)
	}
}
