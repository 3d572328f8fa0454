// Package clients has etcd's own clients and an etcd server try the gateway. It is a
// module of its own, so that nobody else needs them. `go test ./internal/test/modules` runs its
// tests, `go test .` in this folder those that you name; OPS sets the number of random operations.
package clients
