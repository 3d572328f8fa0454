package sim

// Lenient gives options the rules of Check, which has no way to make fewer runs.
func Lenient(o CheckOptions) CheckOptions {
	o.lenient = true
	return o
}
