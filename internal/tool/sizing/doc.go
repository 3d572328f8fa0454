// Package sizing estimates the hardware that a load needs, for `tagma plan`.
//
// Its costs of CPU time and disk are rounded from the measurements in docs/performance.md, and its sizes of
// messages are compared with a simulated cluster's. Every rate includes a margin of as much again, for
// backups, for nodes that catch up, and for the headers of TLS, TCP and IP.
package sizing
