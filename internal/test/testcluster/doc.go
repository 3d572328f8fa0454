// Package testcluster runs four real nodes in the process of a test or an Example
// function, on loopback and in a temporary directory. Examples have no testing.T,
// so every failure is a panic.
package testcluster
