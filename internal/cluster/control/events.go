package control

import "github.com/tagma-db/tagma/internal/cluster/directory"

// TagListEvents is the tag of a ListEvents.
const TagListEvents = 90

// ListEvents asks group 0 for a page of the cluster's history. Unlike other operations it
// returns a directory.EventPage. It also works as an unordered read.
type ListEvents struct{ directory.EventQuery }

// Tag implements Op.
func (*ListEvents) Tag() uint8 { return TagListEvents }
