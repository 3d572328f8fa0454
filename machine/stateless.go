package machine

// Stateless is a Machine that keeps all its state in rows and has no other effect. Replicas may
// then also run an operation before it commits, on scratch rows, which answers its client one
// message delay sooner. The scratch rows end an expensive operation with a panic, which the replica
// recovers from. A machine that embeds kv.Machine must declare this for itself.
type Stateless interface {
	Machine
	// KeepsAllStateInRows is a marker; it is never called.
	KeepsAllStateInRows()
}
