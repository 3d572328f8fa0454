package control

// The beginnings of the pbft.Report.State of a replica whose store is damaged.
const (
	// StoreDamaged begins every such state.
	StoreDamaged = "its store is damaged"
	// ItemsLost says that every peer has answered without an item. A description of the items follows.
	ItemsLost = StoreDamaged + ", and no peer has "
)
