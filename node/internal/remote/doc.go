// Package remote connects a backup or a restore to a running cluster, and bounds how many of its
// groups they work on at once.
package remote
