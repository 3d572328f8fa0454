// Package machineid tells which state machine a directory or a cluster belongs
// to, so that a node or an offline tool never executes a log with another one.
//
// The genesis does not name the machine. An ID describes one by its behaviour and
// its optional machine.Named name, never by the name of a Go type. Nodes record
// it in the file MACHINE and report it to each other. For a directory without
// that file, History infers it from logged operations and cached results.
//
// These checks guard against accidents. They are local and are not part of the
// replicated state; the signed state roots remain the proof.
package machineid
