// Package offline changes a group's state while no replica runs on it. Recoveries, restores of a cluster and
// migrations use it, through host.Plane and host.Remains.
//
// An edit of a [State] takes slots that no group has ordered, and saves each, so its memory is bounded. Equal states
// and arguments give an equal root, so that several nodes can make the same state independently.
//
//   - edit.go makes versions jump, raises the protocol, and changes the rows of keyspaces.
//   - refound.go fills the first state of a group that replaces a lost one.
//   - mend.go and mendreplay.go go on from a state that has lost rows, and list what is lost; see [Mending].
//
// The package writes through an exec.Editor, and follows replayed slots as an exec.Supervisor. The formats of
// sessions, usage rows and the due index stay in package exec, which does not import this one.
package offline
