// Package testenv sets the tier, size, parallelism and build flags of tests, so that the
// whole suite runs in minutes. Only tests may import it.
package testenv
