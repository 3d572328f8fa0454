package machine

// Stateless is a Machine that keeps all its state in rows and has no other effect. Replicas may
// then also run an operation before it commits, on scratch rows, which answers its client one
// message delay sooner. The scratch rows end an expensive operation with a panic, which the replica
// recovers from. A machine that embeds kv.Machine must declare this for itself.
//
// A machine that embeds a Stateless one inherits the marker, so any effects of its own may happen
// twice, or for an operation that never commits. It must declare the marker itself if it has none,
// and otherwise embed an interface without it, such as Machine or Reader. sim.Check requires that.
type Stateless interface {
	Machine
	// KeepsAllStateInRows is a marker; it is never called.
	KeepsAllStateInRows()
}
