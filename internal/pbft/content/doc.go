// Package content stores a replica's batches and requests by digest.
//
// Votes name a batch by its digest, and a batch names its requests by theirs, so a
// replica can learn of content that it does not hold. The Store records what is
// missing and schedules its fetching, first from a replica that must have it and then
// from the others in turn. The digest authenticates whatever arrives, but only the
// kind of message that is missing meets a want.
//
// The one rule: content stays only while something refers to it [I7]. The replica
// names its references in Sweep. Executed slots stay in a bounded archive, from which
// peers that lag replay them.
package content
