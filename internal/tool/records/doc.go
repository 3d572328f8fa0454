// Package records reads the files of `tagma load` and writes those of `tagma dump`.
//
// Reading has three independent layers: compression, text encoding and format.
// Each is detected from the content, never from a file name, and each streams, so
// memory use depends on the largest record and not on the size of the input.
// Where detection would be a guess, the error names the flag that settles it.
//
// A [Job] feeds the records of one input to a [Loader], which puts many at once. Whenever
// it stops early, its error names the position from which the load can resume.
// [Job.Check] reads a file once beforehand, so that a damaged one writes nothing.
//
// Leases belong to one keyspace or shard, so a dump records the time at which each key expires
// ([Expiries]), and a Loader grants new leases, which keys with nearly the same time share.
//
// [Stage] holds the output of a dump back until it is complete.
package records
