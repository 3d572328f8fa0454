// Package modules runs the tests of the modules that stand within this one, which
// `go test ./...` leaves out: what they need is nobody else's dependency. It also builds the
// examples in a module outside this one.
package modules
