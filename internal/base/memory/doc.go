// Package memory turns a node's one memory budget into the sizes of its caches and buffers.
// It also lets library code reserve what it gathers from the [Meter] of the gateway call that it serves.
package memory
