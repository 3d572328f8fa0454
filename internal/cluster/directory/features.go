package directory

import "github.com/tagma-db/tagma/internal/cluster/protocol"

// Each Command names the feature that it belongs to.

func (*AddNodes) Feature() protocol.Feature         { return protocol.Directory }
func (*ReplaceNode) Feature() protocol.Feature      { return protocol.Directory }
func (*SetNodeState) Feature() protocol.Feature     { return protocol.Directory }
func (*Resize) Feature() protocol.Feature           { return protocol.Directory }
func (*MoveKeyspace) Feature() protocol.Feature     { return protocol.Directory }
func (*RunTask) Feature() protocol.Feature          { return protocol.Directory }
func (*RevokeClient) Feature() protocol.Feature     { return protocol.Directory }
func (*ChangeOperators) Feature() protocol.Feature  { return protocol.Directory }
func (*Configure) Feature() protocol.Feature        { return protocol.Directory }
func (*Condemn) Feature() protocol.Feature          { return protocol.Directory }
func (*Refound) Feature() protocol.Feature          { return protocol.Directory }
func (*SetAddresses) Feature() protocol.Feature     { return protocol.AddressChanges }
func (*SetCapacity) Feature() protocol.Feature      { return protocol.Balancing }
func (*AbortMove) Feature() protocol.Feature        { return protocol.PacedMoves }
func (*Recover) Feature() protocol.Feature          { return protocol.OnlineRecovery }
func (*RestoreKeyspaces) Feature() protocol.Feature { return protocol.Restores }
func (*StageRestore) Feature() protocol.Feature     { return protocol.StagedRestores }
func (*Upgrade) Feature() protocol.Feature          { return protocol.ProposedUpgrades }
func (*MachineUpgrade) Feature() protocol.Feature   { return protocol.MachineVersions }
func (*Pardon) Feature() protocol.Feature           { return protocol.Convictions }

// Feature implements Command. Earlier builds cannot decode a longer list of clients.
func (x *Rebuild) Feature() protocol.Feature {
	feature := protocol.Directory
	if len(x.Clients) > MaxPrincipals {
		feature = protocol.ManyClients
	}
	for i := range x.Clients {
		feature = protocol.Later(feature, x.Clients[i].Feature())
	}
	return feature
}

// Feature implements Command. Earlier builds cannot decode the newer rights.
func (x *PutClient) Feature() protocol.Feature { return x.Client.Feature() }

// Feature implements Command, like that of PutClient.
func (x *PutClients) Feature() protocol.Feature {
	return protocol.Later(protocol.ManyClients, x.Client(NamedKey{}).Feature())
}
