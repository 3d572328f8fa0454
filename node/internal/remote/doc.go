// Package remote connects a backup or a restore to a running cluster.
package remote
