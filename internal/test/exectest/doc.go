// Package exectest drives one exec.Executor without a replica, for the tests of the packages above exec.
// It uses only what exec exports. The tests inside exec cannot import it, and have a fixture that sees the rest.
package exectest
