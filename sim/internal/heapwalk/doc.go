// Package heapwalk measures the memory that a value keeps alive. It follows every field by
// reflection, so it also finds those that no counter knows of. It cannot look into closures.
//
// It visits maps in no fixed order. Its sums do not depend on that, and neither may the
// results of its callers.
package heapwalk
