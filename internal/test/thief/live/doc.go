// Package live has only tests. They let a stolen key attack real nodes, raw and through the Go client and every API of the gateway.
package live
