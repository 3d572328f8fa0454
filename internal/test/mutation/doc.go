// Package mutation makes the seeds of a fuzz target into millions of hostile
// inputs: near golden vectors, most of what a decoder does is a few wrong bytes
// away. It does not look for new code, which is what go test -fuzz is for.
//
// Fuzz targets call Around; make campaign-fuzz says how many inputs it makes. The
// one rule: the same seed gives the same inputs.
package mutation
