// Package sockets opens the TCP listeners and connections under package transport.
//
// They are the operating system's, unless a simulation has mounted a [Network] of its own on a range of
// IP addresses. The choice depends only on the address, so no option has to pass through the nodes,
// clients and tools, and simulated and real clusters can run in one process.
package sockets
