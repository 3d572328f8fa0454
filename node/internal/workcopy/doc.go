// Package workcopy holds a cluster's verified state outside a running node, in working copies of
// its stores. Packages backup, restore and recovery pass such states to each other.
//
// A [Source] copies data into a working directory, verifies it and yields a [State], which has a
// [Store] for each group. A source never changes what it reads. Whatever consumes a State works
// with any source, and describes it to the caller as a [Salvaged], which package node exports.
package workcopy
