package control

// The beginnings of the message.Report.State of a replica whose store is damaged.
const (
	// StoreDamaged begins every such state.
	StoreDamaged = "its store is damaged"
	// ItemsLost says that every peer has answered without an item. A description of the items follows.
	ItemsLost = StoreDamaged + ", and no peer has "
)

// The beginnings of the message.Report.State of a replica with a pbft.Divergence.
const (
	// StatesDiffer says that the signed roots of a slot rule out a quorum.
	StatesDiffer = "the replicas' states differ"
	// Outvoted says that f+1 replicas agree against this one.
	Outvoted = "its state differs from what f+1 others have signed"
)

// NeedsConsent ends such a state if the group cannot make its versions jump.
const NeedsConsent = "a restart needs --accept-rollback, and may reuse revisions and tokens"

// RollbackLoses says what it means for clients that the states of f+1 replicas are given up.
const RollbackLoses = "the last acknowledged writes may be lost or have other results, and users or rights that they revoked may return"

// DivergenceCauses completes a message about states that differ, and DivergenceSteps is where the manual goes on.
const (
	DivergenceCauses = "the nodes run different programs, or the state machine is not deterministic"
	DivergenceSteps  = "docs/operating/troubleshoot.md#the-replicas-states-differ"
)
