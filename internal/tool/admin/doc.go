// Package admin reads the cluster directory and submits control operations, for the
// command line, the console and nodes that join. It verifies every directory that it returns.
package admin
