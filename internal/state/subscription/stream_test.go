package subscription

import (
	"testing"
	"unsafe"
)

// The tail of a large delete has thousands of events that are hardly more than their structs.
func TestTheTailCountsItsStructs(t *testing.T) {
	if size := int(unsafe.Sizeof(sharedEvent{})); size > sharedEventBytes {
		t.Errorf("an event takes %d bytes, and counts for %d", size, sharedEventBytes)
	}
	if size := int(unsafe.Sizeof(entry{})); size > revisionCost {
		t.Errorf("a revision takes %d bytes, and counts for %d", size, revisionCost)
	}
}
