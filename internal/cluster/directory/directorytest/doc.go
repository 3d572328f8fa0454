// Package directorytest certifies directories for tests, with real signatures
// and without running group 0.
package directorytest
