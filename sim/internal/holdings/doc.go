// Package holdings checks what a replica holds on behalf of each peer and client against the
// bounds that packages pbft and host promise [I7]. Beside the pending requests, a replica holds those of
// at most 2W proposals that lack a quorum's votes, and after each round 8 MiB of requests that are in no batch.
// It keeps 2W votes of each replica above the high watermark, and one NewView that it has not checked.
//
// It reads none of the replica's counters. It walks everything that the host refers to, apart
// from the replicated state, and charges each frame to whoever signed or proposed it. All other
// bytes share one bound, so a new field is covered without a change here.
package holdings
