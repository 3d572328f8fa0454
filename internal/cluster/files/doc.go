// Package files reads and writes the small files in the directories of
// nodes, clients and operators. Every read is bounded, and every write is atomic
// and durable.
package files
