package machine

// Named is a Machine with a name. A node records the name in its directory and
// refuses to run a machine of another name there. Without a name, a node still
// tells a custom machine from the key-value store, but tells two custom machines
// apart only when replaying its log gives another state root.
type Named interface {
	Machine
	// MachineName returns 1 to 64 printable ASCII characters without spaces. The
	// name must stay the same for the life of a cluster; leave versions out of it.
	MachineName() string
}
