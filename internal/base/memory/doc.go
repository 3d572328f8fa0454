// Package memory turns a node's one memory budget into the sizes of its caches and buffers.
package memory
