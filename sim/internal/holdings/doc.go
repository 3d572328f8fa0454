// Package holdings checks what a replica holds on behalf of each peer and client against the
// bounds of docs/internals/flow-control.md [I7].
//
// It reads none of the replica's counters. It walks everything that the host refers to, apart
// from the replicated state, and charges each frame to whoever signed or proposed it. All other
// bytes share one bound, so a new field is covered without a change here.
package holdings
