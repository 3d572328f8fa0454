// Package engine holds the replicated state of one replica: its rows, and the Merkle
// trees that authenticate and index them. Package host executes on it.
//
// The state has three tiers, read newest first:
//
//	active buffer    writes since the last checkpoint
//	frozen buffers   one for each checkpoint that is not saved yet
//	saved version    keys in packed trees, values in the backend's rows
//
// A checkpoint freezes the active buffer, and a background job applies it to the trees.
// Once the checkpoint is stable, another job commits its rows and tree roots in one
// batch. The one rule: nothing that a restart might have to undo is saved. The log
// replays the rest (D4).
//
// An Engine belongs to the consensus loop. Jobs read only immutable data and the
// builder, which the loop touches only while no job runs. A long read takes a View.
package engine
